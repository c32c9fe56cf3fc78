"""Tests for placing data on the sites and workers after which it is named."""

import pytest

from testbed.workload.partition.placement import place_groups

LOCATIONS = [("w1", "york"), ("w2", "new-york"), ("w3", "site1"), ("w4", "york")]


def place(names):
    return place_groups(names, LOCATIONS, per_site=True, by="worker")


@pytest.mark.parametrize(
    ("names", "ranks"),
    [
        (["new_york_train", "site1_train", "york_train"], [[1], [2], [0, 3]]),
        (["trainNewYork", "trainSite_1", "trainYórk2024"], [[1], [2], [0, 3]]),
        (["/york/new york/a/x.csv", "/york/site1/a/x.csv", "/york/york/a/x.csv"], [[1], [2], [0, 3]]),
        (["NEWYorkTrain", "site01_train", "YORKTrain"], [[1], [2], [0, 3]]),
        (["a_w4", "b_w3", "c_w2", "d_w1"], [[3], [2], [1], [0]]),
        (["a_site1", "new-york_a", "york_w4", "york_w1"], [[2], [1], [3], [0]]),
        (["new_york_train", "site1_train", "york_a", "york_b"], [[1], [2], [0, 3], [0, 3]]),
    ],
)
def test_names_that_mention_one_place_each_go_there(names, ranks):
    placement = place(names)
    assert (placement.ranks, placement.unmatched) == (ranks, [])


@pytest.mark.parametrize(
    ("names", "message"),
    [
        (["new_york_train", "site1_train", "yorkshire_train"], '"yorkshire_train" matches no worker'),
        (["new_york_train", "site10_train", "york_train"], '"site10_train" matches no worker'),
        (["new_york_train", "york_a", "york_b"], "site1 has no data"),
        (["new_york_train", "site1_train", "york_and_site1"], '"york_and_site1" names several'),
    ],
)
def test_names_of_which_only_some_fit_are_refused(names, message):
    with pytest.raises(ValueError, match=message):
        place(names)


def test_other_names_are_placed_in_order():
    placement = place(["rome_train", "site10_train", "yorkshire_train"])
    assert (placement.ranks, placement.unmatched) == ([[0, 3], [1], [2]], [0, 1, 2])


def test_groups_that_are_not_sites_need_exact_names():
    assert place_groups(["new_york_a", "site1_a", "york_a"], LOCATIONS, per_site=False, by="worker") is None
