"""Tests for the built-in models: published sizes and FLOPs, determinism, causality and gradients."""

from collections.abc import Callable
from functools import partial

import pytest
import torch
from torch import nn
from torch.utils.flop_counter import FlopCounterMode

from testbed.workload.datasets.base import Dataset, DatasetInfo, Modality
from testbed.workload.models.cnn import cnn
from testbed.workload.models.lstm import lstm
from testbed.workload.models.mobilenet import mobilenet
from testbed.workload.models.registry import MODELS, build_model
from testbed.workload.models.resnet import Block, resnet18, resnet18_bn, resnet20, resnet20_bn
from testbed.workload.models.transformer import transformer


def _fail_on_load() -> Dataset:
    raise AssertionError("building a model must not load the dataset")


def make_image_info(channels: int, size: int, classes: int = 10) -> DatasetInfo:
    return DatasetInfo(Modality.IMAGE, (channels, size, size), classes, 100, load=_fail_on_load)


TEXT = DatasetInfo(Modality.TEXT, (12,), 90, 100, load=_fail_on_load)


def make_small_info(name: str) -> DatasetInfo:
    return TEXT if Modality.TEXT in MODELS[name].modalities else make_image_info(3, max(8, MODELS[name].min_side))


def make_inputs(info: DatasetInfo, samples: int = 4) -> torch.Tensor:
    generator = torch.Generator().manual_seed(5)
    if info.kind is Modality.TEXT:
        return torch.randint(info.num_classes, (samples, *info.shape), generator=generator)
    return torch.randn(samples, *info.shape, generator=generator)


def flatten_parameters(net: nn.Module) -> tuple[torch.Tensor, torch.Tensor]:
    """Rebind all parameters and gradients as views of two flat tensors, and return those."""
    parameters = list(net.parameters())
    values = torch.cat([p.detach().reshape(-1) for p in parameters])
    gradient = torch.zeros_like(values)
    sizes = [p.numel() for p in parameters]
    for p, value, grad in zip(parameters, values.split(sizes), gradient.split(sizes), strict=True):
        p.data, p.grad = value.view_as(p), grad.view_as(p)
    return values, gradient


@pytest.mark.parametrize(
    ("factory", "info", "published"),
    [
        (cnn, make_image_info(1, 28), 1_663_370),  # McMahan et al. 2017
        (cnn, make_image_info(3, 32), 1_663_370 + 2 * 800 + 512 * 64 * (8 * 8 - 7 * 7)),  # 3 channels, 32 x 32 pixels
        (resnet18, make_image_info(3, 224, 1000), 11_689_512),  # from the torchvision model table
        (resnet18_bn, make_image_info(3, 224, 1000), 11_689_512),
        # Smaller stem and classifier.
        (resnet18, make_image_info(3, 32), 11_689_512 - 64 * 3 * (49 - 9) - 513 * 990),
        # 7 + 6 + 6 convolutions including the stem, their norms and the classifier. He et al. report 0.27 million.
        (
            resnet20,
            make_image_info(3, 32),
            9 * (48 + 6 * 256 + 512 + 5 * 1024 + 2048 + 5 * 4096) + 2 * (7 * 16 + 6 * 96) + 650,
        ),
        (resnet20_bn, make_image_info(3, 32), 269_722),
        (mobilenet, make_image_info(3, 224, 1000), 1_331_592),  # Keras MobileNet at width 0.5; 1.3 million in the paper
        (partial(mobilenet, width=1), make_image_info(3, 224, 1000), 4_231_976),  # 4.2 million in the paper
        # The Keras version has 820,522. PyTorch adds a second bias for 2 layers x 4 gates x 256 units.
        (lstm, TEXT, 820_522 + 2 * 4 * 256),
        # GPT-2: 12 w^2 + 13 w per block, token and position embeddings, and the final LayerNorm.
        (transformer, TEXT, 4 * (12 * 128**2 + 13 * 128) + (90 + 12) * 128 + 2 * 128),
        (transformer, DatasetInfo(Modality.TEXT, (64,), 65, 100, load=_fail_on_load), 809_856),  # on Tiny Shakespeare
    ],
)
def test_parameter_count(factory: Callable[[DatasetInfo], nn.Module], info: DatasetInfo, published: int) -> None:
    assert sum(p.numel() for p in factory(info).parameters()) == published


@pytest.mark.parametrize(
    ("factory", "size", "millions"),
    [
        (resnet18, 224, 1_814),  # "1.8 x 10^9" in the paper's table 1
        (resnet20, 32, 40.6),  # 0.041 x 10^9
        (partial(mobilenet, width=1), 112, 569),  # table 4; the paper's stem downsamples 224 to 112
        (mobilenet, 112, 149),  # table 6
    ],
)
def test_multiply_adds_match_paper(factory: Callable[..., nn.Module], size: int, millions: float) -> None:
    info = make_image_info(3, size, 10 if size == 32 else 1000)
    net = factory(info)
    with torch.no_grad(), FlopCounterMode(display=False) as counter:
        net(torch.zeros(1, *info.shape))
    assert counter.get_total_flops() / 2e6 == pytest.approx(millions, rel=0.005)


def test_identity_shortcut_subsamples_and_zero_pads() -> None:
    block = Block(2, 5, 2, nn.BatchNorm2d, project=False)
    nn.init.zeros_(block.residual[-1].weight)  # disable the residual branch
    x = torch.rand(3, 2, 7, 7)
    expected = torch.zeros(3, 5, 4, 4)
    expected[:, :2] = x[:, :, ::2, ::2]
    assert torch.equal(block(x), expected)


@pytest.mark.parametrize("name", MODELS)
def test_forward_and_backward_are_deterministic(name: str) -> None:
    info, results = make_small_info(name), []
    for _ in range(2):
        torch.manual_seed(3)
        net = build_model(name, info)
        values, gradient = flatten_parameters(net)
        state = torch.get_rng_state()
        logits = net(make_inputs(info))
        nn.functional.cross_entropy(logits.flatten(0, -2), torch.arange(len(logits.flatten(0, -2))) % 10).backward()
        assert torch.equal(state, torch.get_rng_state())
        results.append((values, logits.detach(), gradient))
    assert results[0][1].shape == ((4, 12, 90) if info is TEXT else (4, 10))
    assert all(torch.equal(first, second) for first, second in zip(*results, strict=True))
    assert results[0][2].abs().max() > 0
    net.eval()
    same = torch.allclose(net(make_inputs(info)), results[0][1], atol=1e-5)
    assert same != name.endswith("-bn")  # only BatchNorm models differ in eval mode


@pytest.mark.parametrize("name", ["lstm", "transformer"])
def test_language_models_are_causal(name: str) -> None:
    net, text = build_model(name, TEXT), make_inputs(TEXT)
    perturbed = text.clone()
    perturbed[:, 7] = (text[:, 7] + 1) % 90
    changed = (net(text) - net(perturbed)).abs().amax((0, 2)) > 1e-6
    assert changed.tolist() == [False] * 7 + [True] * 5


@pytest.mark.parametrize("name", ["resnet20", "lstm", "transformer"])
def test_gradients_match_finite_differences(name: str) -> None:
    torch.manual_seed(4)
    info = make_small_info(name)
    net, x = build_model(name, info).double(), make_inputs(info)
    values, gradient = flatten_parameters(net)
    x = x if info is TEXT else x.double()
    initial = values.clone()

    def compute_loss() -> torch.Tensor:
        logits = net(x).flatten(0, -2)
        return nn.functional.cross_entropy(logits, torch.arange(len(logits)) % 10)

    compute_loss().backward()
    direction = torch.randn_like(values)
    step = 1e-7
    losses = []
    for sign in (1, -1):
        values.copy_(initial + sign * step * direction)  # the parameters are views of this tensor
        losses.append(compute_loss().item())
    assert (losses[0] - losses[1]) / (2 * step) == pytest.approx((gradient @ direction).item(), rel=1e-4)
