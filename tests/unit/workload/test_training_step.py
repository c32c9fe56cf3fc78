"""Tests of `workload.training_step`, and of the checks on a step that is inferred instead."""

import json
import re
import shutil
from dataclasses import asdict

import numpy as np
import pytest
import torch
from sklearn.metrics import f1_score
from torch.nn import functional

import testbed as tb
from testbed.engines.inputs import describe_data
from testbed.runner.cluster.code_bundle import pack
from testbed.runner.cluster.handlers import handle_run
from testbed.runner.reuse.staleness import find_pending_runs
from testbed.scripting.experiment import parse_experiment
from testbed.spec.parsing.diagnostics import SpecError
from testbed.spec.serialisation import serialise
from testbed.spec.user_files import build_manifest
from testbed.usercode.loader import import_file
from testbed.workload.checks import find_workload_caveats
from testbed.workload.datasets.registry import get_dataset_info
from testbed.workload.layers import count_layers
from testbed.workload.objective import Objective
from tests.support import custom_workload
from tests.support.cli import run_cli, run_without_report
from tests.support.custom_workload import SITES, make_run, make_sections, paste_step, score

SOURCE = """
class Graphs:
    def __init__(self, graphs):
        self.x = torch.cat([graph.x for graph in graphs])
        self.y = self.x[:, :3].argmax(1)

    def detach(self):
        return self

class Graph:
    def __init__(self, index):
        self.x = 1.0 * torch.randn(2 + index % 5, 4, generator=torch.Generator().manual_seed(index))

def graphs():
    items = [Graph(index) for index in range(60)]
    train, test = {"lima": items[:20], "oslo": items[20:40]}, {"lima": items[40:45], "oslo": items[45:]}
    return {"train": train, "test": test, "collate_fn": Graphs}

def lazy():
    return nn.LazyLinear(3)

def generated():
    import runpy, tempfile
    with tempfile.NamedTemporaryFile("w", suffix=".py", dir=__file__.rpartition("/")[0], delete=False) as file:
        file.write("WIDTH = 2")
    return nn.Linear(4, runpy.run_path(file.name)["WIDTH"])

def node_step(model, batch):
    logits = model(batch.x)
    return F.cross_entropy(logits, batch.y), logits.argmax(1), batch.y

def indexed():
    x = torch.randn(60, 4)
    return random_split(TensorDataset(x, (x[:, 0] > 0).long(), torch.arange(60)), [40, 20])

def quantities():
    x = np.random.default_rng(0).normal(size=(100, 4))
    return split(x, x[:, 0])

def tokens():
    x = np.random.default_rng(0).integers(7, size=(100, 5))
    return split(x, (x + 1) % 7)

def one(): return nn.Linear(4, 1)
def two(): return nn.Linear(4, 2)
def deep(): return nn.Sequential(nn.Linear(4, 5), nn.ReLU(), nn.Linear(5, 2))
def synchronised(): return nn.SyncBatchNorm.convert_sync_batchnorm(normed())
def error(outputs, targets): return (outputs - targets).abs().mean()
def hinge(outputs, targets): return F.relu(1 - outputs[:, 0] * (2 * targets - 1)).mean()

def positives_first():
    arrays = features()
    arrays["train_labels"][:2] = 1
    return arrays

class Annotated(nn.Linear):
    def forward(self, inputs: OnlyForTypeCheckers): return super().forward(inputs)
def annotated(info: OnlyForTypeCheckers): return Annotated(4, 3)
def numpy_error(outputs, targets): return np.abs(outputs.numpy() - targets.numpy()).mean()
def penalised(outputs, targets): return second(outputs, targets) + outputs[0].square().mean()
def second(outputs, targets): return F.cross_entropy(outputs[1], targets)

def step(model, batch):
    logits = model(batch[0])
    return F.cross_entropy(logits, batch[1]), logits, batch[1]

def only_loss(model, batch): return step(model, batch)[0]
def inverted(model, batch): return step(model, (batch[0], 1 - batch[1]))
def pair(model, batch): return step(model, batch)[:2]
def backwards(model, batch): return step(model, batch)[::-1]
def constant(model, batch): return only_loss(model, batch).detach()
def broadcasting(model, batch): return error(model(batch[0]), batch[1])
def paired(outputs, targets): return (outputs.view(-1, 1) - targets.view(-1)).square().mean()
def above(outputs, targets): return ((targets[:, None] > torch.arange(40) / 10).sum(1) * outputs[:, 0]).mean().item()
def half(): return two().bfloat16()
def half_step(model, batch): return step(model, (batch[0].bfloat16(), batch[1]))

def half_features():
    x = torch.randn(60, 4).bfloat16()
    return random_split(TensorDataset(x, (x[:, 0] > 0).long()), [40, 20])

def logging(model, batch):
    outputs = model(batch[0])
    model.error = (outputs.detach() - batch[1]).abs().mean()
    return error(outputs[:, 0], batch[1]), outputs, batch[1]

def losses_in_training(model, batch):
    return sum(({"loss": only_loss(model, batch)} if model.training else []).values())

class HalfInside(nn.Linear):
    def __init__(self):
        super().__init__(4, 2, dtype=torch.bfloat16)

    def forward(self, x):
        return super().forward(x.bfloat16())

class Heads(nn.Module):
    def __init__(self):
        super().__init__()
        self.a, self.b = two(), two()

    def forward(self, x):
        return self.a(x), self.b(x)

class ProbabilitiesFirst(Heads):
    def forward(self, x):
        logits = self.a(x)
        return logits.softmax(1), logits

class FeaturesInTraining(Heads):
    def forward(self, x):
        features = self.a(x).repeat(1, 2)
        return (features, self.b(features)) if self.training else self.b(features)

class Projection(Heads):
    def forward(self, x):
        return self.a(x).repeat(1, 3), self.b(x)

class Penalised(Heads):
    def forward(self, x):
        return self.a(x), sum(p.square().sum() for p in self.parameters())

class PenaltyFirst(Penalised):
    def forward(self, x):
        return super().forward(x)[::-1]

class Smoothed(Heads):
    def forward(self, x, targets=None):
        logits = self.a(x)
        return logits, None if targets is None else F.cross_entropy(logits, targets, label_smoothing=0.5)

class Constrained(Heads):
    def forward(self, x):
        self.a.weight.data.clamp_(-1, 1)
        return self.a(x)

class SigmoidInEvaluation(Heads):
    def forward(self, x):
        return (self.a(x) if self.training else self.a(x).sigmoid())[:, 0]

class LastToken(nn.Embedding):
    def __init__(self):
        super().__init__(7, 7)

    def forward(self, ids, targets=None):
        logits = super().forward(ids)
        if targets is None:
            return logits[:, [-1]], None
        return logits, 3 * F.cross_entropy(logits.flatten(0, 1), targets.flatten())
"""


@pytest.fixture(autouse=True)
def user(tmp_path, monkeypatch):
    monkeypatch.setenv("XDG_CACHE_HOME", str(tmp_path / "cache"))
    monkeypatch.setenv("TESTBED_CONFINE", "0")  # its processes would take most of the time
    (tmp_path / "user.py").write_text(custom_workload.SOURCE + SOURCE)
    return import_file(tmp_path / "user.py")


def train(run, net):
    """Train, load the exported model into `net`, and return the reported evaluation."""
    objective = Objective.from_run(run)
    model, _ = objective.train(objective.initial, 0, 0, 10)
    net.eval().load_state_dict(objective.export_state(model))
    return score(objective, model)


def get_test_set(arrays):
    return torch.tensor(arrays["test_inputs"]), torch.tensor(arrays["test_labels"])


def edit(directory, old, new):
    (directory / "user.py").write_text((directory / "user.py").read_text().replace(old, new))
    import_file.cache_clear()


def test_nodes_of_graphs_are_scored_per_site(tmp_path, user):
    run = make_run(tmp_path, {"f1": 0.9}, SITES, data=":graphs", model=":lazy", training_step=":node_step")
    net = torch.nn.Linear(4, 3)
    row = train(run, net)
    rank = run.network.workers.index("w2")
    test = user.graphs()["test"]
    overall = row.loss, row.accuracy, row.metrics["f1"]
    in_lima = *row.by_worker[rank], row.worker_metrics[rank]["f1"]
    for reported, graphs in ((overall, test["lima"] + test["oslo"]), (in_lima, test["lima"])):
        loss, predicted, y = user.node_step(net, user.Graphs(graphs))
        expected = loss.item(), (predicted == y).float().mean().item(), f1_score(y, predicted, average="macro")
        assert reported == pytest.approx(expected, rel=1e-5)
    before = get_dataset_info(run.workload.data)
    assert not before.caveats
    edit(tmp_path, "1.0 * torch.randn", "2.0 * torch.randn")
    assert get_dataset_info(run.workload.data).objects_digest != before.objects_digest


def test_module_that_a_model_generates_is_not_a_dependency(tmp_path):
    manifest = build_manifest(make_run(tmp_path, model=":generated"))
    assert [file.name for file in manifest.files if file.role == "model"] == ["user.py"]


def test_step_equals_the_inferred_one_with_flipped_labels_and_cuts(tmp_path):
    settings = {"data": ":augmented", "model": ":deep", "flip_labels": 3, "network": SITES}
    runs = make_run(tmp_path, **settings), make_run(tmp_path, **settings, training_step=":step")
    inferred, explicit = map(Objective.from_run, runs)
    assert np.allclose(inferred.gradient(inferred.initial, 0, 0)[0], explicit.gradient(explicit.initial, 0, 0)[0])
    assert np.allclose(score(inferred).by_worker, score(explicit).by_worker)
    assert [count_layers(run.workload) for run in runs] == [2, 2]


def test_step_can_be_passed_as_a_function(tmp_path, monkeypatch):
    def doubled(model, batch):
        logits = model(batch[0])
        return 2 * functional.cross_entropy(logits, batch[1]), logits, batch[1]

    monkeypatch.chdir(tmp_path)
    experiment = tb.Experiment(**make_sections(model="softmax", training_step=doubled))
    objective = Objective.from_run(parse_experiment(experiment).runs[0])
    assert score(objective, 0 * objective.initial).loss == pytest.approx(2 * np.log(2))


def test_model_that_needs_its_targets_gets_them(tmp_path, user):
    net = user.LastToken()
    row = train(make_run(tmp_path, "90%", data=":tokens", model=":LastToken"), net)
    assert row.loss == pytest.approx(net(*get_test_set(user.tokens()))[1].item())


def test_probabilities_only_in_evaluation(tmp_path, user):
    net = user.SigmoidInEvaluation()
    row = train(make_run(tmp_path, model=":SigmoidInEvaluation"), net)
    x, y = get_test_set(user.features())
    assert row.accuracy == pytest.approx(((net(x) > 0.5) == y).float().mean().item())
    assert row.loss == pytest.approx(functional.binary_cross_entropy(net(x), y.float()).item(), rel=1e-5)


@pytest.mark.parametrize(("loss", "threshold"), [(":hinge", 0), (":error", 0.5)])
def test_threshold_follows_from_the_loss(tmp_path, user, loss, threshold):
    net = user.one()
    row = train(make_run(tmp_path, data=":positives_first", model=":one", loss=loss), net)
    x, y = get_test_set(user.features())
    assert row.accuracy == pytest.approx(((net(x)[:, 0] > threshold) == y).float().mean().item())


@pytest.mark.parametrize("name", ["error", "numpy_error"])
def test_metric_does_not_broadcast(tmp_path, user, name):
    net, metric = user.one(), {"function": f"./user.py:{name}", "direction": "min"}
    row = train(make_run(tmp_path, data=":quantities", model=":one", metrics=[metric]), net)
    x, y = get_test_set(user.quantities())
    assert row.metrics[name] == pytest.approx((net(x.float())[:, 0] - y).abs().mean().item(), rel=1e-5)


@pytest.mark.parametrize(
    ("settings", "warning"),
    [
        ({"model": ":Heads"}, "output[1] of shape (2, 2) also fits"),
        ({"model": ":Penalised"}, "output[1] is not part of the loss"),
        ({"model": ":Smoothed"}, "differs from the default loss"),
        ({"model": ":Constrained"}, 'parameters, such as "a.weight"'),
        ({"model": ":synchronised"}, "SyncBatchNorm is not synchronised"),
        ({"model": ":annotated"}, ""),
        ({"model": ":ProbabilitiesFirst", "loss": ":second"}, ""),
        ({"model": ":one", "data": ":quantities", "training_step": ":logging"}, "unless that is intended"),
    ],
)
def test_warnings(tmp_path, settings, warning):
    texts = [caveat.text for caveat in find_workload_caveats(make_run(tmp_path, **settings))]
    assert [warning in text for text in texts] == ([True] if warning else [])


@pytest.mark.parametrize(("step", "differs"), [(":step", False), (":only_loss", False), (":inverted", True)])
def test_labels_can_differ_only_from_targets_that_the_step_returns(tmp_path, step, differs):
    run = make_run(tmp_path, data=":medium", model=":two", training_step=step, partition={"dirichlet": 0.5})
    assert any("labels that differ" in caveat.text for caveat in find_workload_caveats(run)) == differs


@pytest.mark.parametrize(("model", "loss"), [("Heads", ":second"), ("Projection", ":penalised")])
def test_output_that_the_loss_uses_is_scored(tmp_path, user, model, loss):
    run, net = make_run(tmp_path, "90%", model=f":{model}", loss=loss), getattr(user, model)()
    row = train(run, net)
    x, y = get_test_set(user.features())
    assert row.accuracy == pytest.approx((net(x)[1].argmax(1) == y).float().mean().item())
    assert ["output[1] is scored" in caveat.text for caveat in find_workload_caveats(run)] == [True]


def test_metric_with_as_many_thresholds_as_test_samples(tmp_path, user):
    net, metric = user.one(), {"function": "./user.py:above", "direction": "min"}
    row = train(make_run(tmp_path, data=":quantities", model=":one", metrics=[metric]), net)
    x, y = get_test_set(user.quantities())
    assert row.metrics["above"] == pytest.approx(user.above(net(x.float()), y), rel=1e-5)


@pytest.mark.parametrize("settings", [{"training_step": ":half_step"}, {"data": ":half_features"}])
def test_half_precision_inputs_are_converted_with_the_model(tmp_path, settings):
    objective = Objective.from_run(make_run(tmp_path, model=":half", **settings))
    assert score(objective, objective.train(objective.initial, 0, 0, 40)[0]).loss < score(objective).loss


@pytest.mark.parametrize(
    ("settings", "cause", "line"),
    [
        ({"model": ":FeaturesInTraining"}, "fits the labels better", "output[1] if model.training else output"),
        ({"model": ":PenaltyFirst"}, "does not receive the labels", "targets) + output[0]"),
        ({"model": ":two", "data": ":indexed"}, "running the model failed", "targets = batch[1]"),
    ],
)
def test_refusal_has_a_step_that_works(tmp_path, settings, cause, line):
    with pytest.raises(SpecError, match=re.escape(cause)) as refusal:
        make_run(tmp_path, "90%", **settings)
    assert line in str(refusal.value)
    run = make_run(tmp_path, "90%", **paste_step(str(refusal.value), settings))
    objective = Objective.from_run(run)
    assert score(objective, objective.train(objective.initial, 0, 0, 40)[0]).loss < score(objective).loss
    assert bool(describe_data(run)["majority"]) == ("data" not in settings)  # indices are not labels


@pytest.mark.parametrize(
    ("settings", "message"),
    [
        ({"training_step": ":pair"}, "returns 2 values"),
        ({"training_step": ":backwards"}, "returns shape (2,) as its loss"),
        ({"training_step": ":constant"}, "does not depend on the trainable parameters"),
        ({"training_step": ":broken"}, "running the step failed with ZeroDivisionError"),
        ({"training_step": "step"}, "expected a function such as"),
        ({"training_step": ":step", "loss": "mse"}, "does not apply with training_step"),
        ({"training_step": ":only_loss", "target": "90%"}, "returns no predictions"),
        ({"training_step": ":broadcasting", "model": ":one"}, "broadcasts shape (2, 1) against (2,)"),
        ({"loss": ":paired", "model": ":one", "data": ":quantities"}, "broadcasts shape (2, 1) against (2,)"),
        ({"training_step": ":losses_in_training"}, "running the step in evaluation mode failed with AttributeError"),
        ({"model": ":HalfInside"}, "the model is converted from torch.bfloat16 to float32"),
    ],
)
def test_rejects_invalid_step(tmp_path, settings, message):
    with pytest.raises(SpecError, match=re.escape(message)):
        make_run(tmp_path, **settings)


@pytest.mark.parametrize("loss", ["SmoothL1Loss", "HuberLoss", "L1Loss", "MSELoss"])
def test_loss_class_of_pytorch_gets_labels_in_the_shape_of_the_outputs(tmp_path, user, loss):
    net = user.one()
    row = train(make_run(tmp_path, data=":quantities", model=":one", loss=f"torch.nn:{loss}"), net)
    x, y = get_test_set(user.quantities())
    assert row.loss == pytest.approx(getattr(torch.nn, loss)()(net(x.float())[:, 0], y.float()).item(), rel=1e-5)


def run_experiment(directory, settings):
    (directory / "custom.yaml").write_text(json.dumps(make_sections(**settings)))
    result = run_without_report(directory, "custom.yaml")
    assert result.returncode == 0, result.stderr
    return make_run(directory, **settings)


@pytest.mark.exhaustive
def test_printed_step_runs_and_its_edits_make_runs_stale(tmp_path):
    (tmp_path / "losses.py").write_text("from user import focal\n")
    settings = {"model": ":FeaturesInTraining", "loss": "./losses.py:focal"}
    (tmp_path / "custom.yaml").write_text(json.dumps(make_sections(**settings)))
    refusal = run_cli(tmp_path, "check", "custom.yaml")
    assert refusal.returncode == 2
    run = run_experiment(tmp_path, paste_step(refusal.stderr, settings))
    assert not find_pending_runs([run], tmp_path / "results")
    (tmp_path / "losses.py").write_text((tmp_path / "losses.py").read_text().replace("loss = ", "loss = 2 * "))
    assert find_pending_runs([run], tmp_path / "results")


@pytest.mark.exhaustive
def test_step_reaches_a_worker_without_the_project(tmp_path):
    (project := tmp_path / "project").mkdir()
    shutil.move(tmp_path / "user.py", project)
    (project / "steps.py").write_text("from user import node_step\n")
    run = make_run(project, None, SITES, data=":graphs", model=":lazy", training_step="./steps.py:node_step")
    request = {"run": serialise(run), "bundles": list(map(asdict, pack(run))), "timeout": 300, "keep_going": False}
    shutil.rmtree(project)
    shutil.rmtree(tmp_path / "cache")
    response = handle_run(request, print)
    assert json.loads(response["progress"])["state"] == "done"
    assert response["files"]["training_step.py"] == b"from user import node_step\n"
