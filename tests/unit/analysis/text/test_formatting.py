"""Tests for the display names of matrix labels."""

from testbed.analysis.text.formatting import format_label


def test_maps_bundled_labels_to_display_names() -> None:
    assert format_label("unlike data") == "non-IID data"
    assert format_label("slow WAN, unequal workers") == "slow WAN, heterogeneous workers"


def test_preserves_custom_labels() -> None:
    assert format_label("unequal LAN") == "unequal LAN"
