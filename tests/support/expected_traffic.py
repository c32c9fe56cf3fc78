"""Expected traffic of each algorithm. B is the model size in bytes and N the number of workers."""

from collections import Counter, defaultdict
from collections.abc import Callable, Iterable, Mapping
from dataclasses import dataclass, replace
from typing import Any

MAX_HEADER_BYTES = 400
EXCHANGE_TAGS = ("\0ask", "\0answer", "\0early", "\0holds")
Row = Mapping[str, Any]


@dataclass(frozen=True)
class Traffic:
    """Recorded traffic of a run."""

    messages: list[Row]
    notes: list[Row]
    model: int
    """Model size B in bytes."""
    workers: int
    """Number of workers N."""

    def get_model_messages(self) -> list[Row]:
        """Return the messages with a vector, asserting that each carries exactly one model."""
        vectors = [row for row in self.messages if row["bytes"] >= self.model]
        assert all(row["bytes"] - self.model <= MAX_HEADER_BYTES for row in vectors)
        assert all(row["bytes"] <= MAX_HEADER_BYTES for row in self.messages if row["bytes"] < self.model)
        return vectors


type Rule = Callable[[Traffic], None]


def assert_expected_traffic(name: str, messages: Iterable[Row], notes: Iterable[Row], model: int, workers: int) -> None:
    """Assert that an algorithm's traffic satisfies its entry in `RULES`, if any; `model` is B in bytes."""
    RULES.get(name, check_participation)(Traffic(list(messages), list(notes), model, workers))


def check_participation(traffic: Traffic) -> None:
    """Expect every worker to send and to receive. This is the default for algorithms without a rule."""
    remote = [row for row in traffic.messages if row["source"] != row["target"]]
    workers = {f"w{rank + 1}" for rank in range(traffic.workers)}
    assert workers <= {row["source"] for row in remote} and workers <= {row["target"] for row in remote}


def expect_push_pull(behind: int = 0, *, models: int = 1, unread: int = 0) -> Rule:
    """Expect one push and one reply per worker and round, or per server update.

    Args:
        behind: Number of additional replies that may be in flight, for non-blocking workers.
        models: Message size in multiples of B.
        unread: Number of final pushes per worker that the server may leave unprocessed.
    """

    def rule(traffic: Traffic) -> None:
        vectors = replace(traffic, model=models * traffic.model).get_model_messages()
        updates = Counter(note["peer"] for note in traffic.notes if note["name"] == "staleness")
        flows = Counter((row["source"], row["target"]) for row in vectors)
        rounds = Counter((row["source"], row["target"], row["tag"], row["version"]) for row in vectors)
        for (source, target), count in flows.items():
            assert abs(count - flows[target, source]) <= 1 + behind
            if source != "server":
                assert 0 <= count - updates[source] <= unread if updates else max(rounds.values()) == 1

    return rule


def expect_hierarchical(merge_after: int) -> Rule:
    """Expect B each way within a region, and at most one global exchange per `merge_after` updates."""

    def rule(traffic: Traffic) -> None:
        wan = [row for row in traffic.messages if "server" in (row["source"], row["target"])]
        expect_push_pull()(replace(traffic, messages=wan))
        vectors = [row for row in traffic.get_model_messages() if row not in wan]
        pushes = Counter((row["source"], row["target"]) for row in vectors if "@" not in row["source"])
        replies = Counter((row["target"], row["source"]) for row in vectors if "@" not in row["target"])
        assert len(pushes) == traffic.workers
        assert all(0 <= count - replies[pair] <= 1 for pair, count in pushes.items())
        for region in {region for _, region in pushes}:
            applied = sum(count for (_, target), count in pushes.items() if target == region)
            assert 1 <= sum(row["source"] == region for row in wan) <= applied / merge_after

    return rule


def check_cluster_models(traffic: Traffic) -> None:
    """Check for B up and, after the first round, 2 B down per worker and round."""
    rounds = Counter((row["source"], row["target"], row["version"]) for row in traffic.messages)
    assert len(rounds) >= 8 * traffic.workers and max(rounds.values()) == 1
    for row in traffic.messages:
        models = 2 if row["source"] == "server" and row["version"] else 1
        assert 0 < row["bytes"] - models * traffic.model <= MAX_HEADER_BYTES


def check_group_servers(traffic: Traffic) -> None:
    """Check for B each way within a group of n workers, and B to the other group per n pushes."""
    vectors = traffic.get_model_messages()
    flows = Counter((row["source"], row["target"]) for row in vectors)
    membership = {source: target for source, target in flows if "@" not in source}
    groups = sorted(set(membership.values()))
    assert len(membership) == traffic.workers and len(groups) == 2
    assert all(0 <= flows[worker, group] - flows[group, worker] + 1 <= 2 for worker, group in membership.items())
    for group, other in (groups, groups[::-1]):
        members = [worker for worker in membership if membership[worker] == group]
        pushes = sum(flows[worker, group] for worker in members)
        assert 0 <= pushes // len(members) - flows[group, other] <= 2  # the last may be in flight
    assert sum(flows.values()) == len(vectors) and len(flows) == 2 * traffic.workers + 2


def expect_fragments(*sizes: int) -> Rule:
    """Expect at most one upload and one download per worker and fragment, with fragment sizes that sum to B."""

    def rule(traffic: Traffic) -> None:
        assert sum(sizes) == traffic.model
        largest = max(sizes)
        vectors = [row for row in traffic.messages if row["bytes"] >= largest]
        assert all(row["bytes"] - largest <= MAX_HEADER_BYTES for row in vectors)
        assert all(row["bytes"] <= MAX_HEADER_BYTES for row in traffic.messages if row["bytes"] < largest)
        rounds = Counter((row["source"] == "server", row["version"]) for row in vectors)
        flows = Counter((row["source"], row["target"], row["version"]) for row in vectors)
        assert len(rounds) >= 8 and max(rounds.values()) <= traffic.workers and max(flows.values()) == 1

    return rule


def expect_partial(fraction: float, period: int) -> Rule:
    """Expect a fraction of B each way per round, and all of B every `period` rounds."""

    def rule(traffic: Traffic) -> None:
        rounds: dict[int, list[Row]] = defaultdict(list)
        for row in traffic.messages:
            rounds[row["version"]].append(row)
        assert len(rounds) > period
        for version, rows in rounds.items():
            assert {count_payload_bytes(row) for row in rows} == {
                traffic.model if version % period == 0 else fraction * traffic.model
            }
            assert len({(row["source"], row["target"]) for row in rows}) == len(rows) <= 2 * traffic.workers

    return rule


def check_pulls(traffic: Traffic) -> None:
    """Check for B per pull."""
    flows = Counter((row["source"], row["target"]) for row in traffic.get_model_messages())
    applied = Counter((note["peer"], note["node"]) for note in traffic.notes if note["name"] in ("weight", "averaged"))
    assert set(applied) <= set(flows)
    assert all(0 <= count - applied[pair] <= 1 for pair, count in flows.items())  # the last may be in flight


def check_pairs(traffic: Traffic) -> None:
    """Check for 2 B each way per pair, with each worker in one pair per round."""
    rounds: dict[int, set[tuple[str, str]]] = defaultdict(set)
    for row in traffic.messages:
        assert count_payload_bytes(row) == 2 * traffic.model
        rounds[row["version"]].add((row["source"], row["target"]))
    assert len(rounds) >= 4
    for pairs in rounds.values():
        assert len({source for source, _ in pairs}) == len({target for _, target in pairs}) == len(pairs)
    assert all(pairs == {pair[::-1] for pair in pairs} for pairs in [rounds[1], rounds[2]])


def check_exchanges(traffic: Traffic) -> None:
    """Check for B each way per exchange, plus a second reply if another exchange intervened."""
    flows = Counter((row["source"], row["target"]) for row in traffic.get_model_messages())
    assert len(flows) >= 2 * (traffic.workers - 1)
    tags = {tag: Counter((row["source"], row["target"]) for row in traffic.messages if row["tag"] == tag)
            for tag in EXCHANGE_TAGS}  # fmt: skip
    requests, replies, early, holds = tags.values()
    for pair, count in requests.items():
        reverse = pair[::-1]
        assert 0 <= count - replies[reverse] - holds[reverse] <= 1  # the last may be in flight
        assert holds[reverse] <= early[reverse] <= count
    assert flows == requests + replies + early


def expect_gossip(neighbours: int = 2) -> Rule:
    """Expect B per neighbour and step."""

    def rule(traffic: Traffic) -> None:
        steps: dict[str, dict[int, set[tuple[str, str]]]] = defaultdict(lambda: defaultdict(set))
        vectors = [row for row in traffic.messages if count_payload_bytes(row)]
        for row in vectors:
            assert count_payload_bytes(row) == traffic.model
            steps[row["tag"]][row["version"]].add((row["source"], row["target"]))
        assert len(vectors) == sum(
            len(pairs) for by_round in steps.values() for pairs in by_round.values()
        )  # no duplicates
        for by_round in steps.values():
            complete = [step for step, pairs in by_round.items() if len(pairs) == neighbours * traffic.workers]
            assert len(complete) >= 8 and sorted(complete) == [
                *range(1, len(complete) + 1)
            ]  # those after them are in flight
            assert all(by_round[step] == {pair[::-1] for pair in by_round[step]} for step in complete)

    return rule


def check_planned_gossip(traffic: Traffic) -> None:
    """Check for one probe of B per ordered pair, and then B each way per edge of one graph and round."""
    vectors = [row for row in traffic.messages if row["bytes"] >= traffic.model]
    assert all(row["bytes"] - traffic.model <= MAX_HEADER_BYTES for row in vectors)
    probes = [(row["source"], row["target"]) for row in vectors if row["tag"] == "\0pulled"]
    assert len(probes) == len(set(probes)) == traffic.workers * (traffic.workers - 1)
    rounds: dict[int, list[tuple[str, str]]] = defaultdict(list)
    for row in vectors:
        rounds[row["version"] if row["tag"].startswith("models") else 0].append((row["source"], row["target"]))
    assert all(sorted(rounds[version]) == sorted({pair[::-1] for pair in rounds[1]}) for version in range(1, 5))
    assert len({source for source, _ in rounds[1]}) == traffic.workers


def check_push_sum(traffic: Traffic) -> None:
    """Check for one push of B plus a weight per step, at rank offsets 1, 2, 4, ..."""
    pushes: dict[int, set[int]] = defaultdict(set)
    for row in traffic.messages:
        assert count_payload_bytes(row) == traffic.model + 4
        pushes[row["version"]].add((int(row["target"][1:]) - int(row["source"][1:])) % traffic.workers)
    assert [pushes[index] for index in range(1, 8)] == [{1}, {2}, {4}, {1}, {2}, {4}, {1}]
    assert len(traffic.messages) > (max(pushes) - traffic.workers) * traffic.workers


def expect_all_reduce(fraction: float = 1.0, *, rounds: int = 1, reductions: int = 1) -> Rule:
    """Expect a total of 2 (N - 1) * fraction * B in any `rounds` consecutive rounds of `reductions` all-reduces."""

    def rule(traffic: Traffic) -> None:
        by_round: dict[int, list[Row]] = defaultdict(list)
        for row in traffic.messages:
            by_round[int(row["tag"].partition("\0")[0].split()[-1])].append(row)
        messages = 2 * (traffic.workers - 1) * traffic.workers * reductions  # per complete round
        sizes = [
            sum(map(count_payload_bytes, by_round[index]))
            for index in sorted(by_round)
            if len(by_round[index]) == messages
        ]
        assert len(sizes) >= 4
        for first in range(len(sizes) - rounds + 1):
            assert sum(sizes[first : first + rounds]) == round(2 * (traffic.workers - 1) * fraction * traffic.model)

    return rule


def expect_scatter(size: int, limit: int) -> Rule:
    """Expect fixed-size messages, at most `limit` per worker and round."""

    def rule(traffic: Traffic) -> None:
        assert {count_payload_bytes(row) for row in traffic.messages} == {size}
        rounds = Counter((row["source"], row["version"]) for row in traffic.messages)
        assert len(rounds) >= 4 * traffic.workers and max(rounds.values()) <= limit

    return rule


def expect_all_gather(size: int) -> Rule:
    """Expect N (N - 1) fixed-size messages per round."""

    def rule(traffic: Traffic) -> None:
        rounds = Counter(int(row["tag"].partition("\0")[0].split()[-1]) for row in traffic.messages)
        assert {count_payload_bytes(row) for row in traffic.messages} == {size}
        assert max(rounds.values()) == traffic.workers * (traffic.workers - 1)
        assert sum(count == traffic.workers * (traffic.workers - 1) for count in rounds.values()) >= 4

    return rule


def check_chunked_all_reduce(traffic: Traffic) -> None:
    """Check for a total of 2 (N - 1) B per step, in messages of equal size."""
    chunks = {row["tag"].partition("\0")[0] for row in traffic.messages}
    assert {row["source"] for row in traffic.messages} == {row["target"] for row in traffic.messages}
    assert len({row["source"] for row in traffic.messages}) == traffic.workers
    step_bytes = 2 * (traffic.workers - 1) * traffic.model
    assert sum(map(count_payload_bytes, traffic.messages)) > 3 * step_bytes  # at least three complete steps
    shard_bytes = traffic.model / traffic.workers / len(chunks)
    assert all(abs(count_payload_bytes(row) - shard_bytes) < 4 for row in traffic.messages)  # within one float32
    per_worker = Counter(row["source"] for row in traffic.messages)
    assert max(per_worker.values()) - min(per_worker.values()) <= 2 * (traffic.workers - 1) * 4


def check_partial_reduce(traffic: Traffic) -> None:
    """Check for a total of 2 (G - 1) B per group of G workers."""
    groups: dict[str, list[Row]] = defaultdict(list)
    for row in traffic.messages:
        if row["tag"].startswith("P-Reduce"):
            groups[row["tag"].partition("\0")[0]].append(row)  # reduce-scatter and all-gather
    complete = 0
    for group in groups.values():
        members = {row["source"] for row in group} | {row["target"] for row in group}
        if len(group) == 2 * (len(members) - 1) * len(members):  # the all-reduce has completed
            complete += 1
            assert sum(map(count_payload_bytes, group)) == 2 * (len(members) - 1) * traffic.model
    assert complete >= 5


def check_no_traffic(traffic: Traffic) -> None:
    assert traffic.messages == []


RULES: dict[str, Rule] = {
    "local": check_no_traffic,
    "centralised": check_no_traffic,
    "ssgd": expect_push_pull(),
    "fedavg": expect_push_pull(),
    "fedprox": expect_push_pull(),
    "fedbuff": expect_push_pull(),
    "scaffold": expect_push_pull(models=2),  # model and control variate
    "rmfl": expect_push_pull(models=2),  # model and momentum
    "clustered_fl": check_cluster_models,
    "hermes": expect_push_pull(),
    "nbsync": expect_push_pull(),
    "overlap_fedavg": expect_push_pull(behind=1),
    "esync": expect_push_pull(),
    "lb_bsp": expect_push_pull(),
    "sharded_ssgd": expect_push_pull(),  # with one server
    "gssp": check_group_servers,
    "asgd": expect_push_pull(),
    "fair_asgd": expect_push_pull(unread=1),
    "groups_in_turn": expect_push_pull(unread=1),
    "ssp": expect_push_pull(behind=3),
    "fedasync": expect_push_pull(),
    "async_diloco": expect_push_pull(),
    "decoupled_diloco": expect_fragments(4 * 640, 4 * 10),
    "halos": expect_hierarchical(merge_after=2),
    "hips": expect_hierarchical(merge_after=1),  # one worker per region
    "slim_dp": expect_partial(0.3, period=20),
    "netmax": check_pulls,
    "adpsgd_pull": check_pulls,
    "adpsgd": check_exchanges,
    "allreduce": check_chunked_all_reduce,
    "prague": check_partial_reduce,
    "diloco": expect_all_reduce(),
    "colearning": expect_all_reduce(),
    "dga": expect_all_reduce(),
    "overlap_local_sgd": expect_all_reduce(),
    "streaming_diloco": expect_all_reduce(rounds=2),
    "acco": expect_all_reduce(2 * 652 / 650, reductions=2),  # plus the gradient count and learning rate
    "noloco": check_pairs,
    "divshare": expect_scatter(4 * 65, limit=10 * 6),
    "dpsgd": expect_gossip(),
    "dse_sgd": expect_gossip(),
    "planned_gossip": check_planned_gossip,
    "sgp": check_push_sum,
    "hop": expect_gossip(neighbours=5),  # ring offsets 1, 2 and 4
    # 6-byte header, 64 12-bit indices, a 4-entry codebook and 64 2-bit codes, padded to an odd number of words
    "sparseloco": expect_all_gather(4 * 35),
    # 6-byte header and 42 entries (32 for the weights, 10 for the biases), each a 12-bit index and a float32
    "demo": expect_all_gather(4 * 61),
    "dgc": expect_all_gather(4 * 93),  # 6-byte header and 65 entries, each a 12-bit index and a float32
    "powersgd": expect_all_reduce(
        (2 * (64 + 10) + 10) / 650, reductions=2
    ),  # 10 x 64 weights with rank 2, and 10 biases
}


def count_payload_bytes(row: Row) -> int:
    """Return the size of a message in bytes, excluding its header."""
    return int(row["bytes"]) - count_header_bytes(row["tag"])


def count_header_bytes(tag: str) -> int:
    """Return the header size without metadata: 40 bytes plus the tag, padded to a multiple of 16."""
    return -(-(40 + len(tag)) // 16) * 16
