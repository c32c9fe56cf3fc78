"""The models against their papers: parameters, operations, and what each score may depend on."""

from __future__ import annotations

from collections.abc import Callable
from functools import partial

import pytest
import torch
from torch import nn
from torch.utils.flop_counter import FlopCounterMode

from testbed.workload.datasets.base import Data, Kind, Source
from testbed.workload.models.cnn import cnn
from testbed.workload.models.lstm import lstm
from testbed.workload.models.mobilenet import mobilenet
from testbed.workload.models.registry import MODELS, build
from testbed.workload.models.resnet import Block, resnet18, resnet18_bn, resnet20, resnet20_bn
from testbed.workload.models.transformer import transformer


def _nothing() -> Data:
    raise AssertionError("a model needs no data to be built")


def images(channels: int, side: int, classes: int = 10) -> Source:
    return Source(Kind.IMAGE, (channels, side, side), classes, 100, _nothing)


TEXT = Source(Kind.TEXT, (12,), 90, 100, _nothing)


def small(name: str) -> Source:
    return TEXT if Kind.TEXT in MODELS[name].takes else images(3, max(8, MODELS[name].min_side))


def inputs(source: Source, samples: int = 4) -> torch.Tensor:
    chance = torch.Generator().manual_seed(5)
    if source.kind is Kind.TEXT:
        return torch.randint(source.classes, (samples, *source.shape), generator=chance)
    return torch.randn(samples, *source.shape, generator=chance)


def flat(net: nn.Module) -> tuple[torch.Tensor, torch.Tensor]:
    """All parameters and their gradients, which become views on these two."""
    parameters = list(net.parameters())
    values = torch.cat([p.detach().reshape(-1) for p in parameters])
    gradient = torch.zeros_like(values)
    sizes = [p.numel() for p in parameters]
    for p, value, slope in zip(parameters, values.split(sizes), gradient.split(sizes), strict=True):
        p.data, p.grad = value.view_as(p), slope.view_as(p)
    return values, gradient


@pytest.mark.parametrize(
    ("make", "source", "published"),
    [
        (cnn, images(1, 28), 1_663_370),  # McMahan et al. 2017
        (cnn, images(3, 32), 1_663_370 + 2 * 800 + 512 * 64 * (8 * 8 - 7 * 7)),  # more channels, and more pixels
        (resnet18, images(3, 224, 1000), 11_689_512),  # torchvision's table of weights
        (resnet18_bn, images(3, 224, 1000), 11_689_512),
        # A smaller first filter and layer.
        (resnet18, images(3, 32), 11_689_512 - 64 * 3 * (49 - 9) - 513 * 990),
        # First filter, 7 + 6 + 6 convolutions, their normalisation, the layer: He et al. have 0.27 million.
        (resnet20, images(3, 32), 9 * (48 + 6 * 256 + 512 + 5 * 1024 + 2048 + 5 * 4096) + 2 * (7 * 16 + 6 * 96) + 650),
        (resnet20_bn, images(3, 32), 269_722),
        (mobilenet, images(3, 224, 1000), 1_331_592),  # Keras' MobileNet of half width, 1.3 million in the paper
        (partial(mobilenet, width=1), images(3, 224, 1000), 4_231_976),  # 4.2 million in the paper
        # Keras' form of McMahan's model has 820,522; torch has two biases for each of four gates of 256, twice.
        (lstm, TEXT, 820_522 + 2 * 4 * 256),
        # GPT-2's count: 12 w^2 + 13 w a block, both embeddings, the last normalisation.
        (transformer, TEXT, 4 * (12 * 128**2 + 13 * 128) + (90 + 12) * 128 + 2 * 128),
        (transformer, Source(Kind.TEXT, (64,), 65, 100, _nothing), 809_856),  # on Tiny Shakespeare
    ],
)
def test_parameters(make: Callable[[Source], nn.Module], source: Source, published: int) -> None:
    assert sum(p.numel() for p in make(source).parameters()) == published


@pytest.mark.parametrize(
    ("make", "side", "millions"),
    [
        (resnet18, 224, 1_814),  # "1.8 x 10^9" in the paper's table 1
        (resnet20, 32, 40.6),  # 0.041 x 10^9
        (partial(mobilenet, width=1), 112, 569),  # table 4, 224 pixels that the first convolution halves
        (mobilenet, 112, 149),  # table 6
    ],
)
def test_multiplications_say_where_images_shrink(make: Callable[..., nn.Module], side: int, millions: float) -> None:
    source = images(3, side, 10 if side == 32 else 1000)
    net = make(source)
    with torch.no_grad(), FlopCounterMode(display=False) as counter:
        net(torch.zeros(1, *source.shape))
    assert counter.get_total_flops() / 2e6 == pytest.approx(millions, rel=0.005)


def test_a_shortcut_without_parameters_takes_every_other_pixel_and_adds_empty_channels() -> None:
    block = Block(2, 5, 2, nn.BatchNorm2d, project=False)
    nn.init.zeros_(block.way[-1].weight)  # nothing but the shortcut is left
    x = torch.rand(3, 2, 7, 7)
    expected = torch.zeros(3, 5, 4, 4)
    expected[:, :2] = x[:, :, ::2, ::2]
    assert torch.equal(block(x), expected)


@pytest.mark.parametrize("name", MODELS)
def test_scores_and_gradients_repeat_to_the_last_bit(name: str) -> None:
    source, made = small(name), []
    for _ in range(2):
        torch.manual_seed(3)
        net = build(name, source)
        values, gradient = flat(net)
        state = torch.get_rng_state()
        scores = net(inputs(source))
        nn.functional.cross_entropy(scores.flatten(0, -2), torch.arange(len(scores.flatten(0, -2))) % 10).backward()
        assert torch.equal(state, torch.get_rng_state())
        made.append((values, scores.detach(), gradient))
    assert made[0][1].shape == ((4, 12, 90) if source is TEXT else (4, 10))
    assert all(torch.equal(one, other) for one, other in zip(*made, strict=True))
    assert made[0][2].abs().max() > 0
    net.eval()
    same = torch.allclose(net(inputs(source)), made[0][1], atol=1e-5)
    assert same != name.endswith("-bn")  # only that depends on whether it is trained


@pytest.mark.parametrize("name", ["lstm", "transformer"])
def test_no_score_knows_later_characters(name: str) -> None:
    net, text = build(name, TEXT), inputs(TEXT)
    other = text.clone()
    other[:, 7] = (text[:, 7] + 1) % 90
    differ = (net(text) - net(other)).abs().amax((0, 2)) > 1e-6
    assert differ.tolist() == [False] * 7 + [True] * 5


@pytest.mark.parametrize("name", ["resnet20", "lstm", "transformer"])
def test_gradients_agree_with_finite_differences(name: str) -> None:
    torch.manual_seed(4)
    source = small(name)
    net, x = build(name, source).double(), inputs(source)
    values, gradient = flat(net)
    x = x if source is TEXT else x.double()
    before = values.clone()

    def loss() -> torch.Tensor:
        scores = net(x).flatten(0, -2)
        return nn.functional.cross_entropy(scores, torch.arange(len(scores)) % 10)

    loss().backward()
    direction = torch.randn_like(values)
    step = 1e-7
    ends = []
    for sign in (1, -1):
        values.copy_(before + sign * step * direction)  # parameters are views on it
        ends.append(loss().item())
    assert (ends[0] - ends[1]) / (2 * step) == pytest.approx((gradient @ direction).item(), rel=1e-4)
