"""Messages and collectives carry tensors of any type at their true size."""

import numpy as np
import pytest
import torch

from testbed.api import Algorithm, ComputeError, send_model, weighted_mean
from testbed.api.tensors import pack_tensors, unpack_tensors
from testbed.engines.sim.trial import trial
from tests.sim.loops.test_training import Loop, record

DTYPES = (
    torch.float64, torch.float32, torch.float16, torch.bfloat16, torch.complex64, torch.int64, torch.int8, torch.uint8,
)  # fmt: skip


def make_state(rank, size=7):
    return {str(dtype): (torch.arange(size) % 7 + rank).to(dtype) for dtype in DTYPES} | {"count": torch.tensor(rank)}


def test_structure_and_values_survive():
    matrix = torch.arange(6.0, requires_grad=True).view(2, 3)
    tensors = {
        "types": make_state(1),
        0: (matrix.T, matrix[:, 1], torch.empty(0, 2), torch.ones(1).expand(3), torch.tensor([True, False, True])),
        "plain": [None, "text", 1.5, float("inf"), 2**70],
        "float8": torch.ones(3).to(torch.float8_e4m3fn),
    }
    restored = unpack_tensors(pack_tensors(tensors)[0])
    assert restored.pop("plain") == tensors.pop("plain")
    assert restored.pop("float8").float().tolist() == tensors.pop("float8").float().tolist()
    assert isinstance(restored[0], tuple)
    torch.testing.assert_close(restored, tensors, rtol=0, atol=0)


@pytest.mark.parametrize("dtype", [torch.float64, torch.bfloat16, torch.int8])
def test_message_has_the_size_of_its_type(dtype):
    class Sender(Loop):
        async def worker(self, node):
            await node.send(node.peers[0], "values", [torch.ones(10_000, dtype=dtype)])

    for row in trial(Sender, workers=2, horizon=1).messages:
        assert 0 < row["bytes"] - 10_000 * dtype.itemsize < 150


def test_sent_tensors_are_copies():
    async def worker(node):
        tensor = torch.zeros(2)
        node.post(node.peers[0], "values", tensor)
        node.publish({"x": tensor}, 1)
        tensor += 1
        return (await node.recv("values")).tensors.tolist(), (await node.pull(node.peers[0])).tensors["x"].tolist()

    assert record(worker)[0] == ([0, 0], [0, 0])


@pytest.mark.parametrize("size", [1, 7, 100_003])
def test_all_reduce_sums_each_type(size):
    async def worker(node):
        return await node.all_reduce(node.workers, "sum", make_state(node.rank, size))

    expected = {name: 3 * value + 3 for name, value in make_state(0, size).items()}
    results = record(worker, workers=3, horizon=30)
    assert len(results) == 3
    for total in results.values():
        torch.testing.assert_close(total, expected, rtol=0, atol=0)


def test_other_collectives_and_exchanges():
    async def worker(node):
        own, taken = make_state(2 * node.rank), []
        node.on_exchange(lambda: own, lambda message: taken.append(message.tensors))
        if node.rank == 0:
            await node.exchange("w2")
        return (
            await node.all_gather(node.workers, "gather", own),
            await node.all_to_all(node.workers, "parts", [make_state(2 * node.rank + to) for to in range(2)]),
            await node.mix({node.peers[0]: 0.5}, "mix", own),
            await node.reduce_scatter(node.workers, "scatter", torch.arange(4.0)),
            taken,
        )

    states = [make_state(rank) for rank in range(4)]
    expected = states[::2], states[1::2], states[1], torch.tensor([4.0, 6.0]), states[:1]
    torch.testing.assert_close(record(worker)[1], expected, rtol=0, atol=0)


def test_all_reduce_adds_numbers_and_matches_keys():
    async def worker(node):
        items = [("a", torch.ones(2)), ("b", torch.full((2,), 100.0)), ("n", 10 + node.rank), ("loss", node.rank / 2)]
        return await node.all_reduce(node.workers, "sum", dict(items[:: -1 if node.rank else 1]))

    total = record(worker)[1]
    assert list(total) == ["loss", "n", "b", "a"]
    assert (total["loss"], total["n"], total["b"].tolist(), total["a"].tolist()) == (0.5, 21, [200, 200], [2, 2])


def test_weighted_mean_averages_numbers():
    assert weighted_mean([1.0, 3.0]) == weighted_mean([np.float32(1), np.float32(3)]) == 2
    assert weighted_mean([{"n": 1, "lr": 0.1}, {"n": 5, "lr": 0.1}], [3, 1]) == {"n": 2, "lr": 0.1}
    with pytest.raises(ComputeError, match="only some of the dicts have the key 'b'"):
        weighted_mean([{"a": 1}, {"a": 1, "b": 1}])


def test_weighted_mean_keeps_types():
    torch.testing.assert_close(weighted_mean([make_state(0), make_state(4)], [3, 1]), make_state(1))


@pytest.mark.parametrize("change", [0.0, 1.0])
def test_only_the_initial_model_is_sent_as_a_header(change):
    received = {}

    class Start(Loop):
        roles = ("server",)

        async def server(self, node):
            received["sent"] = {name: value + change for name, value in node.build_model().state_dict().items()}
            await send_model(node, node.workers, "model", received["sent"], version=0)

        async def worker(self, node):
            received[node.name] = (await node.recv("model")).tensors

    (row,) = trial(Start, workers=1, horizon=1, same_start=True).messages
    torch.testing.assert_close(received["w1"], received["sent"], rtol=0, atol=0)
    assert (row["bytes"] > 1000) == bool(change)


@pytest.mark.parametrize(
    ("call", "message"),
    [
        (lambda node: node.train(torch.from_numpy(node.initial_model()), 1), r"got a Tensor; pass .*numpy\(\)"),
        (lambda node: node.gradient({}), "got a dict.*uses_torch = True"),
        (lambda node: node.snapshot({}, 1), "node.snapshot takes a flat NumPy vector"),
        (lambda node: node.build_model(), 'add "uses_torch = True"'),
        (lambda node: node.optimiser().step({}, {}, 0.1), "optimiser.step takes a flat NumPy vector"),
        (lambda node: node.send("w1", "tag", {"model": node.initial_model()}), "torch.as_tensor"),
    ],
)
def test_vector_api_says_what_to_write(call, message):
    class Vectors(Algorithm):
        async def worker(self, node):
            await call(node)

    with pytest.raises(ComputeError, match=message):
        trial(Vectors, workers=1, horizon=1)


@pytest.mark.parametrize(
    ("payload", "wrong", "right"), [(torch.ones(1), "vector", "tensors"), (None, "tensors", "vector")]
)
def test_wrong_attribute_names_the_right_one(payload, wrong, right):
    async def worker(node):
        await node.send(node.name, "tag", node.initial_model() if payload is None else payload)
        getattr(await node.recv("tag"), wrong)

    with pytest.raises(ComputeError, match=f"read message.{right}"):
        record(worker)
