"""Training loops in many styles. Prints the seconds per iteration of each style in the arguments, or of all.

Each style is a function that sets up a model and returns one iteration of its loop.
"""

import importlib.util
import sys
import threading
import time

importlib.util.find_spec("torch")  # as libraries do to test for optional dependencies

import torch  # noqa: E402
from torch import nn  # noqa: E402
from torch.nn import functional  # noqa: E402
from torch.utils.checkpoint import checkpoint  # noqa: E402

X, Y = torch.randn(4, 8), torch.randn(4, 8)
ITERATIONS = 3
STYLES = {}


def style(function):
    STYLES[function.__name__] = function
    return function


def mlp():
    return nn.Sequential(nn.Linear(8, 8), nn.Tanh(), nn.Linear(8, 8))


def sgd(*modules):
    return torch.optim.SGD([parameter for module in modules for parameter in module.parameters()], lr=0.01)


def train(predict, *modules):
    optimiser = sgd(*modules)

    def iteration():
        optimiser.zero_grad()
        functional.mse_loss(predict(X), Y).backward()
        optimiser.step()

    return iteration


@style
def plain():
    model = mlp()
    return train(model, model)


@style
def forward_method():
    model = mlp()
    return train(model.forward, model)


@style
def head_of_body():
    body, head = mlp(), mlp()
    return train(lambda x: head(body(x)), body, head)


@style
def eval_mode():
    model = mlp().eval()
    return train(model, model)


@style
def frozen_backbone():
    body, head = mlp().requires_grad_(False), mlp()
    return train(lambda x: head(body(x)), head)


@style
def lazy_modules():
    model = nn.Sequential(nn.LazyLinear(8), nn.LazyBatchNorm1d())
    return train(model, model)


@style
def siamese():
    model = mlp()
    return train(lambda x: model(x) * model(x + 1), model)


@style
def unrolled_rnn():
    cell = nn.GRUCell(8, 8)

    def predict(x):
        hidden = None
        for _ in range(6):
            hidden = cell(x, hidden)
        return hidden

    return train(predict, cell)


@style
def distillation():
    teacher, student = mlp(), mlp()
    return train(lambda x: student(x) - teacher(x).detach(), student)


@style
def mixture_of_experts():
    experts = nn.ModuleList(mlp() for _ in range(4))
    return train(lambda x: experts[int(x.sum()) % 4](x), experts)


@style
def sparse_embedding():
    table = nn.Embedding(100, 8, sparse=True)
    return train(lambda _: table(torch.arange(4)), table)


@style
def checkpointing():
    body, head = mlp(), mlp()
    return train(lambda x: head(checkpoint(body, x, use_reentrant=False)), body, head)


@style
def reentrant_checkpointing():
    stem, body = mlp(), mlp()
    return train(lambda x: checkpoint(body, stem(x), use_reentrant=True), stem, body)


def torchscript():
    model = torch.jit.trace(mlp(), X)
    return train(model, model)


if hasattr(getattr(torch, "jit", None), "trace"):
    style(torchscript)


@style
def validation_without_no_grad():
    model = mlp()
    iteration = train(model, model)
    return lambda: (iteration(), model(X).sum().item())


@style
def mixed_precision():
    model, scaler = mlp(), torch.amp.GradScaler("cpu")
    optimiser = sgd(model)

    def iteration():
        with torch.autocast("cpu", torch.bfloat16):
            loss = model(X).float().square().mean()
        scaler.scale(loss).backward()
        scaler.unscale_(optimiser)
        nn.utils.clip_grad_norm_(model.parameters(), 1.0)
        scaler.step(optimiser)
        scaler.update()

    return iteration


@style
def autograd_grad():
    model = mlp()

    def iteration():
        gradients = torch.autograd.grad(model(X).square().mean(), list(model.parameters()))
        for parameter, gradient in zip(model.parameters(), gradients, strict=True):
            parameter.data -= 0.01 * gradient

    return iteration


@style
def plain_tensors():
    weight = torch.randn(8, 8, requires_grad=True)

    def iteration():
        (X @ weight - Y).square().mean().backward()
        with torch.no_grad():
            weight.sub_(0.01 * weight.grad)
        weight.grad = None

    return iteration


@style
def functional_call():
    model = mlp()
    weights = {name: value.detach().clone().requires_grad_() for name, value in model.named_parameters()}
    return lambda: torch.func.functional_call(model, weights, X).sum().backward()


@style
def per_sample_gradients():
    model = mlp()
    weights = {name: value.detach() for name, value in model.named_parameters()}
    gradient = torch.func.grad(lambda weights, x: torch.func.functional_call(model, weights, x).sum())
    return lambda: torch.func.vmap(gradient, (None, 0))(weights, X)


@style
def closure():
    model = mlp()
    optimiser = sgd(model)
    return lambda: optimiser.step(lambda: model(X).sum().backward())


@style
def optimiser_per_layer():
    model = mlp()
    optimisers = [sgd(model[0]), torch.optim.AdamW(model[2].parameters())]
    return lambda: (model(X).sum().backward(), [optimiser.step() for optimiser in optimisers])


@style
def optimiser_in_backward():
    model = mlp()
    optimisers = {parameter: torch.optim.SGD([parameter], lr=0.01) for parameter in model.parameters()}
    for parameter in model.parameters():
        parameter.register_post_accumulate_grad_hook(lambda parameter: optimisers[parameter].step())
    return lambda: model(X).sum().backward()


@style
def outer_optimiser():
    model, anchor = mlp(), mlp()
    inner, outer = train(model, model), sgd(anchor)

    def iteration():
        inner()
        for old, new in zip(anchor.parameters(), model.parameters(), strict=True):
            old.grad = (old - new).detach()
        outer.step()

    return iteration


@style
def two_losses():
    trunk, first, second = mlp(), mlp(), mlp()

    def iteration():
        features = trunk(X)
        first(features).sum().backward(retain_graph=True)
        second(features).sum().backward()

    return iteration


@style
def retained_features():
    features, head = mlp()(X), mlp()
    return lambda: head(features).sum().backward(retain_graph=True)


@style
def gradient_penalty():
    critic = mlp()

    def iteration():
        x = X.clone().requires_grad_()
        (slope,) = torch.autograd.grad(critic(x).sum(), x, create_graph=True)
        (critic(Y).mean() + slope.norm()).backward()

    return iteration


@style
def split_backward():
    client, server = mlp(), mlp()

    def iteration():
        hidden = client(X)
        received = hidden.detach().requires_grad_()
        server(received).sum().backward()
        hidden.backward(received.grad)

    return iteration


@style
def in_thread():
    iteration = plain()

    def run():
        thread = threading.Thread(target=iteration)
        thread.start()
        thread.join(60)

    return run


@style
def accumulation_of_4():
    model = mlp()
    optimiser = sgd(model)
    return lambda: ([model(row).sum().backward() for row in X], optimiser.step())


@style
def gan():
    generator, critic = mlp(), mlp()
    generator_optimiser, critic_optimiser = sgd(generator), sgd(critic)

    def iteration():
        fake = generator(X)
        (critic(fake.detach()) - critic(Y)).mean().backward()
        critic_optimiser.step()
        (-critic(fake)).mean().backward()
        generator_optimiser.step()

    return iteration


@style
def inference():
    model = mlp()
    return torch.no_grad()(lambda: model(X))


@style
def compiled_model():
    model = mlp()
    return train(torch.compile(model, backend="aot_eager", fullgraph=True), model)


@style
def compiled_loop():
    return torch.compile(plain(), backend="eager")


if __name__ == "__main__":
    for name in sys.argv[1:] or STYLES:
        iteration = STYLES[name]()
        start = time.monotonic()
        for _ in range(ITERATIONS):
            iteration()
        print(name, (time.monotonic() - start) / ITERATIONS)
