"""What each algorithm sends, held against a table: B is the bytes of a model, N the number of workers."""

from __future__ import annotations

from collections import Counter, defaultdict
from collections.abc import Callable, Iterable, Mapping
from dataclasses import dataclass, replace
from typing import Any, TypeAlias

MOST_HEAD = 400
EXCHANGE = ("\0ask", "\0answer", "\0early", "\0holds")
Row = Mapping[str, Any]


@dataclass(frozen=True)
class Sent:
    """The records of a run that a rule looks at."""

    messages: list[Row]
    notes: list[Row]
    model: int
    """B."""
    workers: int
    """N."""

    def whole_models(self) -> list[Row]:
        """The messages with a vector, all of which have one of B."""
        vectors = [row for row in self.messages if row["bytes"] >= self.model]
        assert all(row["bytes"] - self.model <= MOST_HEAD for row in vectors)
        assert all(row["bytes"] <= MOST_HEAD for row in self.messages if row["bytes"] < self.model)
        return vectors


Rule: TypeAlias = Callable[[Sent], None]


def refuse_other_payload(name: str, messages: Iterable[Row], notes: Iterable[Row], model: int, workers: int) -> None:
    """AssertionError where an algorithm has sent anything else than the table says; `model` in bytes."""
    RULES[name](Sent(list(messages), list(notes), model, workers))


def served(behind: int = 0, *, models: int = 1, unread: int = 0) -> Rule:
    """B up and B down: one push and one answer of each worker, for a round, or for every update of the server.

    Up to `behind` answers may be on their way beside the last one, where workers do not wait for each. A message may
    have several B, and the server may leave the last ones `unread`.
    """

    def rule(sent: Sent) -> None:
        vectors = replace(sent, model=models * sent.model).whole_models()
        updates = Counter(note["peer"] for note in sent.notes if note["name"] == "staleness")
        ways = Counter((row["source"], row["target"]) for row in vectors)
        rounds = Counter((row["source"], row["target"], row["tag"], row["version"]) for row in vectors)
        for (source, target), count in ways.items():
            assert abs(count - ways[target, source]) <= 1 + behind
            if source != "server":
                assert 0 <= count - updates[source] <= unread if updates else max(rounds.values()) == 1

    return rule


def served_in_regions(merge_after: int) -> Rule:
    """B up and B down within a region, and the same beyond it for every so many at most."""

    def rule(sent: Sent) -> None:
        beyond = [row for row in sent.messages if "server" in (row["source"], row["target"])]
        served()(replace(sent, messages=beyond))
        vectors = [row for row in sent.whole_models() if row not in beyond]
        changes = Counter((row["source"], row["target"]) for row in vectors if "@" not in row["source"])
        answers = Counter((row["target"], row["source"]) for row in vectors if "@" not in row["target"])
        assert len(changes) == sent.workers
        assert all(0 <= count - answers[pair] <= 1 for pair, count in changes.items())
        for region in {region for _, region in changes}:
            taken = sum(count for (_, target), count in changes.items() if target == region)
            assert 1 <= sum(row["source"] == region for row in beyond) <= taken / merge_after

    return rule


def served_in_groups(sent: Sent) -> None:
    """B up and B down within a group, and B to each other group for as many pushes as it has workers."""
    vectors = sent.whole_models()
    ways = Counter((row["source"], row["target"]) for row in vectors)
    home = {source: target for source, target in ways if "@" not in source}
    groups = sorted(set(home.values()))
    assert len(home) == sent.workers and len(groups) == 2
    assert all(0 <= ways[worker, group] - ways[group, worker] + 1 <= 2 for worker, group in home.items())
    for group, other in (groups, groups[::-1]):
        members = [worker for worker in home if home[worker] == group]
        pushes = sum(ways[worker, group] for worker in members)
        assert 0 <= pushes // len(members) - ways[group, other] <= 2  # the last may be under way
    assert sum(ways.values()) == len(vectors) and len(ways) == 2 * sent.workers + 2


def served_in_fragments(*sizes: int) -> Rule:
    """Of each fragment one up from everybody who answers in time, and one down to all; they make up B."""

    def rule(sent: Sent) -> None:
        assert sum(sizes) == sent.model
        largest = max(sizes)
        vectors = [row for row in sent.messages if row["bytes"] >= largest]
        assert all(row["bytes"] - largest <= MOST_HEAD for row in vectors)
        assert all(row["bytes"] <= MOST_HEAD for row in sent.messages if row["bytes"] < largest)
        rounds = Counter((row["source"] == "server", row["version"]) for row in vectors)
        ways = Counter((row["source"], row["target"], row["version"]) for row in vectors)
        assert len(rounds) >= 8 and max(rounds.values()) <= sent.workers and max(ways.values()) == 1

    return rule


def served_in_part(share: float, whole: int) -> Rule:
    """That share of B up and down in a round, and all of B in every so many."""

    def rule(sent: Sent) -> None:
        rounds: dict[int, list[Row]] = defaultdict(list)
        for row in sent.messages:
            rounds[row["version"]].append(row)
        assert len(rounds) > whole
        for version, rows in rounds.items():
            assert {payload(row) for row in rows} == {sent.model if version % whole == 0 else share * sent.model}
            assert len({(row["source"], row["target"]) for row in rows}) == len(rows) <= 2 * sent.workers

    return rule


def pulled(sent: Sent) -> None:
    """B for a pull."""
    ways = Counter((row["source"], row["target"]) for row in sent.whole_models())
    taken = Counter((note["peer"], note["node"]) for note in sent.notes if note["name"] in ("weight", "averaged"))
    assert set(taken) <= set(ways)
    assert all(0 <= count - taken[pair] <= 1 for pair, count in ways.items())  # the last may be under way


def swapped(sent: Sent) -> None:
    """2 B each way between the two of a pair, and each worker in one pair a round."""
    rounds: dict[int, set[tuple[str, str]]] = defaultdict(set)
    for row in sent.messages:
        assert payload(row) == 2 * sent.model
        rounds[row["version"]].add((row["source"], row["target"]))
    assert len(rounds) >= 4
    for pairs in rounds.values():
        assert len({source for source, _ in pairs}) == len({target for _, target in pairs}) == len(pairs)
    assert all(pairs == {pair[::-1] for pair in pairs} for pairs in [rounds[1], rounds[2]])


def exchanged(sent: Sent) -> None:
    """B each way for an exchange; back again where a third came first."""
    ways = Counter((row["source"], row["target"]) for row in sent.whole_models())
    assert len(ways) >= 2 * (sent.workers - 1)
    tags = {tag: Counter((row["source"], row["target"]) for row in sent.messages if row["tag"] == tag)
            for tag in EXCHANGE}  # fmt: skip
    asked, answered, early, holds = tags.values()
    for pair, count in asked.items():
        back = pair[::-1]
        assert 0 <= count - answered[back] - holds[back] <= 1  # the last may be under way
        assert holds[back] <= early[back] <= count
    assert ways == asked + answered + early


def mixed(neighbours: int = 2) -> Rule:
    """B to each neighbour at every step."""

    def rule(sent: Sent) -> None:
        steps: dict[str, dict[int, set[tuple[str, str]]]] = defaultdict(lambda: defaultdict(set))
        vectors = [row for row in sent.messages if payload(row)]
        for row in vectors:
            assert payload(row) == sent.model
            steps[row["tag"]][row["version"]].add((row["source"], row["target"]))
        assert len(vectors) == sum(len(pairs) for found in steps.values() for pairs in found.values())  # none twice
        for found in steps.values():
            whole = [step for step, pairs in found.items() if len(pairs) == neighbours * sent.workers]
            assert len(whole) >= 8 and sorted(whole) == [*range(1, len(whole) + 1)]  # those after them are under way
            assert all(found[step] == {pair[::-1] for pair in found[step]} for step in whole)

    return rule


def pushed(sent: Sent) -> None:
    """B and a weight to one other worker at every step: 1, 2, 4, ... places on."""
    pushes: dict[int, set[int]] = defaultdict(set)
    for row in sent.messages:
        assert payload(row) == sent.model + 4
        pushes[row["version"]].add((int(row["target"][1:]) - int(row["source"][1:])) % sent.workers)
    assert [pushes[number] for number in range(1, 8)] == [{1}, {2}, {4}, {1}, {2}, {4}, {1}]
    assert len(sent.messages) > (max(pushes) - sent.workers) * sent.workers


def reduced(share: float = 1.0, *, rounds: int = 1, reductions: int = 1) -> Rule:
    """2 (N - 1) shares of B over all workers together, in any so many rounds in a row, each of some all-reduces."""

    def rule(sent: Sent) -> None:
        found: dict[int, list[Row]] = defaultdict(list)
        for row in sent.messages:
            found[int(row["tag"].partition("\0")[0].split()[-1])].append(row)
        messages = 2 * (sent.workers - 1) * sent.workers * reductions  # of a round that all have finished
        sizes = [sum(map(payload, found[number])) for number in sorted(found) if len(found[number]) == messages]
        assert len(sizes) >= 4
        for first in range(len(sizes) - rounds + 1):
            assert sum(sizes[first : first + rounds]) == round(2 * (sent.workers - 1) * share * sent.model)

    return rule


def scattered(size: int, most: int) -> Rule:
    """Messages of that size only, and no more than so many from a worker in a round."""

    def rule(sent: Sent) -> None:
        assert {payload(row) for row in sent.messages} == {size}
        rounds = Counter((row["source"], row["version"]) for row in sent.messages)
        assert len(rounds) >= 4 * sent.workers and max(rounds.values()) <= most

    return rule


def gathered(size: int) -> Rule:
    """From each worker a message of that size for each other one in every round, whoever passes it on."""

    def rule(sent: Sent) -> None:
        rounds = Counter(int(row["tag"].partition("\0")[0].split()[-1]) for row in sent.messages)
        assert {payload(row) for row in sent.messages} == {size}
        assert max(rounds.values()) == sent.workers * (sent.workers - 1)
        assert sum(count == sent.workers * (sent.workers - 1) for count in rounds.values()) >= 4

    return rule


def reduced_in_chunks(sent: Sent) -> None:
    """2 (N - 1) B over all workers together for a step, in equal messages."""
    chunks = {row["tag"].partition("\0")[0] for row in sent.messages}
    assert {row["source"] for row in sent.messages} == {row["target"] for row in sent.messages}
    assert len({row["source"] for row in sent.messages}) == sent.workers
    whole = 2 * (sent.workers - 1) * sent.model
    assert sum(map(payload, sent.messages)) > 3 * whole  # whole steps, and one that was not over
    share = sent.model / sent.workers / len(chunks)
    assert all(abs(payload(row) - share) < 4 for row in sent.messages)  # to one number
    each = Counter(row["source"] for row in sent.messages)
    assert max(each.values()) - min(each.values()) <= 2 * (sent.workers - 1) * 4


def reduced_in_groups(sent: Sent) -> None:
    """2 (G - 1) B over all G members of a group."""
    groups: dict[str, list[Row]] = defaultdict(list)
    for row in sent.messages:
        if row["tag"].startswith("P-Reduce"):
            groups[row["tag"].partition("\0")[0]].append(row)  # scattering and gathering
    whole = 0
    for group in groups.values():
        members = {row["source"] for row in group} | {row["target"] for row in group}
        if len(group) == 2 * (len(members) - 1) * len(members):  # no member was still at it
            whole += 1
            assert sum(map(payload, group)) == 2 * (len(members) - 1) * sent.model
    assert whole >= 5


def silent(sent: Sent) -> None:
    assert sent.messages == []


RULES: dict[str, Rule] = {
    "local": silent,
    "ssgd": served(),
    "fedavg": served(),
    "fedprox": served(),
    "fedbuff": served(),
    "scaffold": served(models=2),  # a model and a correction
    "hermes": served(),
    "nbsync": served(),
    "overlap_fedavg": served(behind=1),
    "esync": served(),
    "lb_bsp": served(),
    "sharded_ssgd": served(),  # with one server
    "gssp": served_in_groups,
    "asgd": served(),
    "fair_asgd": served(unread=1),
    "groups_in_turn": served(unread=1),
    "ssp": served(behind=3),
    "fedasync": served(),
    "async_diloco": served(),
    "decoupled_diloco": served_in_fragments(4 * 640, 4 * 10),
    "halos": served_in_regions(merge_after=2),
    "hips": served_in_regions(merge_after=1),  # with one worker in each
    "slim_dp": served_in_part(0.3, whole=20),
    "netmax": pulled,
    "adpsgd_pull": pulled,
    "adpsgd": exchanged,
    "allreduce": reduced_in_chunks,
    "prague": reduced_in_groups,
    "diloco": reduced(),
    "colearning": reduced(),
    "dga": reduced(),
    "overlap_local_sgd": reduced(),
    "streaming_diloco": reduced(rounds=2),
    "acco": reduced(2 * 652 / 650, reductions=2),  # each with the number of gradients, and their learning rate
    "noloco": swapped,
    "divshare": scattered(4 * 65, most=10 * 6),
    "dpsgd": mixed(),
    "dse_sgd": mixed(),
    "sgp": pushed,
    "hop": mixed(neighbours=5),  # 1, 2 and 4 places away
    # 4 + 2 bytes, 64 places of 12 bits, 4 means and 64 values of 2 bits, filled up to an odd number of float32
    "sparseloco": gathered(4 * 35),
    # 4 + 2 bytes; of 10 x 64 weights 32 coefficients and of 10 biases all: 42 places of 12 bits and as many float32
    "demo": gathered(4 * 61),
    "dgc": gathered(4 * 93),  # 4 + 2 bytes, 65 places of 12 bits and as many float32
    "powersgd": reduced((2 * (64 + 10) + 10) / 650, reductions=2),  # 10 x 64 weights with rank 2, and 10 biases
}


def payload(row: Row) -> int:
    """The numbers in a message, in bytes. Beside them are 40 bytes and the tag, filled up to a multiple of 16."""
    return int(row["bytes"]) - head(row["tag"])


def head(tag: str) -> int:
    """Bytes of a message of a group beside its numbers."""
    return -(-(40 + len(tag)) // 16) * 16
