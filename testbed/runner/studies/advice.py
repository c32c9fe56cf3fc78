"""Advice for a network: which algorithm trains fastest there.

Three comparisons, each an experiment of its own whose results stay:

    race     all algorithms on the sim engine, for longer and longer until enough of them arrive
    steps    the best three with other learning rates, and with fewer and more local steps
    proof    the best setting, and the best of another algorithm, on the virtual engine over three seeds, with the
             control, which shows whether the task needs communication at all
"""

from __future__ import annotations

import dataclasses
import logging
import math
from collections.abc import Mapping, Sequence
from dataclasses import dataclass, replace
from pathlib import Path
from statistics import median
from typing import TYPE_CHECKING, Any, TypeAlias

from testbed.errors import UserError
from testbed.runner.comparison import OneExperiment
from testbed.runner.experiment import run_experiment
from testbed.runner.loading import only_one, read_document
from testbed.runner.tuning_trials import SHARES
from testbed.spec.catalogue import is_path
from testbed.spec.run import CONTROL

if TYPE_CHECKING:
    from testbed.runner.events import Listener
    from testbed.runner.experiment import Options
    from testbed.spec.parsing.units import Quantity
    from testbed.spec.parsing.yaml_loader import Document
    from testbed.spec.run import AlgorithmChoice
    from testbed.spec.sweep import Sweep

log = logging.getLogger(__name__)
Sections: TypeAlias = Mapping[str, Any]
"""The content of an experiment file."""
Entry: TypeAlias = dict[str, Any]
"""An algorithm in an experiment file."""

LOCAL_STEPS = (5, 20, 100)
"""tried for algorithms that take several between two messages."""
TUNE = {"lr": [0.02, 0.05, 0.1, 0.2], "seeds": [1001]}
"""for experiments that tune nothing themselves."""
BEST = 3
"""algorithms whose local steps are varied."""
SEEDS = [1, 2, 3]
SAMPLES = 600_000
"""after which a run ends that has not reached its target: ten epochs of Fashion-MNIST."""
ROUNDS = 300
"""times that the slowest link can carry a model there and back in a run, if no file says how long that may last."""


@dataclass(frozen=True)
class Advice:
    """The fastest algorithm, and how sure that is."""

    label: str
    settings: Entry
    """`use`, and all that differs from the defaults."""
    raced: int
    """algorithms that took part."""
    proof: OneExperiment

    @property
    def as_written(self) -> str:
        """The algorithm as a line of an experiment file."""
        settings = ", ".join(f"{key}: {value}" for key, value in self.settings.items() if key != "use")
        name = str(self.settings["use"])
        return f"{{use: {name}, {settings}}}" if is_path(name) else f"{{{name}: {{{settings}}}}}"

    @property
    def sure(self) -> bool:
        """Whether it was clearly ahead of the best other algorithm on the emulated network."""
        from testbed.analysis.measures.sweep import winner

        return bool(winner(self.proof.summary))


def training_on(network: str, payload: str, step: str) -> Sections:
    """Return an experiment without algorithms: a small model, which weighs `payload`, is trained on a network."""
    from testbed.spec.network.topology import as_section
    from testbed.spec.parsing.diagnostics import SpecError
    from testbed.spec.parsing.units import DURATION, SIZE

    megabytes, seconds = _quantity("--payload", payload, SIZE) / 1e6, _quantity("--step", step, DURATION)
    sections: dict[str, Any] = {
        "network": as_section(network),
        "workload": {
            "data": "fashion-mnist", "model": "softmax", "batch": 32, "lr": 0.05,
            "payload": payload, "scale": f"1/{max(1, round(megabytes))}",
        },
        "compute": {"step": step, "jitter": {"lognormal": 0.1}},
        "horizon": {"time": "1 h", "evaluate_every": "10 s", "target": "80 %"},
    }  # fmt: skip
    unwritten = "network"  # not a file, so no place in it can help
    try:
        (run, *_) = _sweep({**sections, "algorithms": ["allreduce"]}, unwritten, Path.cwd()).runs
    except SpecError as error:
        raise UserError("\n".join(one.message if one.file == unwritten else str(one) for one in error.faults)) from None
    ways = [
        2 * megabytes * 8e6 / (channel.rate or 1e9) + link.round_trip
        for link in run.network.links for channel in link.ports.values()
    ]  # fmt: skip
    usual, slowest = median(ways), max(ways)  # seconds for a model there and back
    sections["horizon"] |= {
        "time": f"{ROUNDS * (10 * seconds + slowest):.0f} s", "evaluate_every": f"{seconds + usual / 2:.3g} s",
    }  # fmt: skip
    return sections


def _quantity(option: str, text: str, kind: Quantity) -> float:
    from testbed.spec.parsing.units import parse

    try:
        return parse(text, kind)
    except ValueError as error:
        raise UserError(f"{option}: {error}") from None


def name_of(what: str, payload: str = "", step: str = "") -> str:
    """Return the name for the results of an experiment file, or of a network with a payload and the time of a step.

    SpecError if the file's own name cannot be used.
    """
    from testbed.spec.experiment import named_after

    document = _experiment_file(Path(what))
    if document is not None and "name" in document.value:
        return f"advice-{document.value['name']}"
    return "-".join(["advice", named_after(Path(what)), *("".join(text.split()) for text in (payload, step) if text)])


def _experiment_file(path: Path) -> Document | None:
    """Read an experiment file; None if this is a network, by its name or its file."""
    from testbed.spec.parsing.yaml_loader import read

    if path.suffix not in (".yaml", ".yml") or not path.exists():
        return None
    document = read(path)
    return document if isinstance(document.value, dict) and "workload" in document.value else None


def experiment_in(file: Path) -> Sections | None:
    """Return what an experiment file says of the training; None if this is a network, by its name or its file.

    It may lack algorithms. Programs cannot race, and trials must not leave anybody out here.

    SpecError lists what is wrong with it.
    """
    document = _experiment_file(file)
    if document is None:
        return None
    whole = dataclasses.replace(document, value={"algorithms": ["allreduce"], **document.value})
    only_one(read_document(whole, file), file)
    sections = {key: value for key, value in document.value.items() if key not in ("name", "programs")}
    if "tune" in sections:
        sections["tune"] = {key: value for key, value in sections["tune"].items() if key != "finalists"}
    return sections


def advise(
    sections: Sections, name: str, folder: Path, results: Path, options: Options, listener: Listener,
    among: Sequence[str] = (),
) -> Advice:  # fmt: skip
    """Find the algorithm that reaches the target first in an experiment: `among` these, or of all that can run there.

    The user's own ones take part if the experiment names them. Paths in it are relative to `folder`. UserError if it
    cannot be used, or if nobody reaches the target.
    """
    from testbed.spec.parsing.diagnostics import SpecError

    horizon = {"samples": SAMPLES, **sections["horizon"], "until_target": True}
    common = {"tune": TUNE, **sections, "horizon": horizon, "seeds": SEEDS[:1]}
    untuned = {key: value for key, value in common.items() if key != "tune"}

    def compare(
        stage: str, settings: Sections, algorithms: Sequence[Any], share: float | None = None
    ) -> tuple[OneExperiment, list[Entry]]:
        """Compare algorithms, and return their entries with the fastest first, without those that do not arrive.

        Runs last for a `share` of the horizon, if one is given.
        """
        sweep = _sweep({**settings, "algorithms": algorithms}, f"{name}-{stage}", folder)
        sweep = sweep if share is None else _shorter(sweep, share)
        sweep = replace(sweep, estimate_scaling=sweep.first.engine != "sim")
        found = run_experiment(sweep, results, options, listener).comparison
        if not isinstance(found, OneExperiment):
            raise UserError(f"no run of {sweep.name} finished; see {results / sweep.name}")
        entries = {choice.label: _entry(choice) for choice in sweep.first.algorithms}
        return found, [entries[one.algorithm] for one in found.summary.ranked if math.isfinite(one.time.middle)]

    racers = [entry for entry in among or _able(untuned, name, folder) if entry != CONTROL]
    try:
        _sweep({**untuned, "algorithms": racers}, name, folder)
    except SpecError as error:  # the rest of the file has been read before
        raise UserError("\n".join(f"--among: {fault.message}" for fault in error.faults)) from None
    if len(racers) < 2:
        raise UserError("a race needs two algorithms or more; name others, or none to have all of them")
    log.info("%d algorithms race on the simulated network", len(racers))
    for number, share in enumerate(SHARES, 1):
        race, fastest = compare(f"race-{number}", {**untuned, "engine": "sim"}, racers, share)
        if len(fastest) >= min(BEST, len(racers)):
            break
    if not fastest:
        raise UserError(f"no algorithm reaches {race.summary.goal} there within the horizon; give it more time")
    best = fastest[:BEST]
    log.info("%s are tried with other learning rates and local steps", ", ".join(one["label"] for one in best))
    _, fastest = compare("steps", {**common, "engine": "sim"}, [tried for one in best for tried in _settings(one)])
    fastest = fastest or best
    finalists = [fastest[0], *[one for one in fastest if one["use"] != fastest[0]["use"]][:1]]
    log.info("%s go to the emulated network", " and ".join(one["label"] for one in finalists))
    proof, confirmed = compare(
        "proof", {**common, "engine": "virtual", "seeds": SEEDS}, [*finalists, _control(finalists)]
    )
    if not confirmed:
        raise UserError(f"on the emulated network nobody reaches {race.summary.goal}; see {proof.folder}")
    rates = {label: run.workload.lr for (label, _), run in proof.results.specs.items()}
    label = confirmed[0].pop("label")
    return Advice(label, {**confirmed[0], "lr": rates[label]}, len(racers), proof)


def _control(others: Sequence[Entry]) -> Entry:
    """Return the entry of the control, under another label if a custom algorithm has its name."""
    return {"use": CONTROL, "label": "control" if any(entry["label"] == CONTROL for entry in others) else CONTROL}


def _shorter(sweep: Sweep, share: float) -> Sweep:
    """Return the only experiment of a sweep with a part of its horizon, in which models are evaluated ten times."""
    (part,) = sweep.parts
    horizon = part.experiment.horizon
    time = share * horizon.time
    every = min(horizon.evaluate_every, time / 10)
    shorter = horizon.model_copy(update={"time": float(f"{time:.6g}"), "evaluate_every": float(f"{every:.6g}")})
    return replace(sweep, parts=(replace(part, experiment=part.experiment.model_copy(update={"horizon": shorter})),))


def _sweep(sections: Sections, name: str, folder: Path) -> Sweep:
    from testbed.spec.parsing.yaml_loader import Document

    return read_document(Document(name, {"name": name, **sections}), folder / "experiment.yaml")


def _able(common: Sections, name: str, folder: Path) -> list[Any]:
    """Return all algorithms that can run there, those of the experiment included."""
    from testbed.node.algorithm_loader import algorithm_names
    from testbed.spec.parsing.diagnostics import SpecError

    own = [one for one in common.get("algorithms", ()) if _path(one)]
    every = [*algorithm_names(), *own]
    try:
        _sweep({**common, "algorithms": every}, name, folder)
    except SpecError as error:
        places = [fault.place for fault in error.faults]
        if any(place[:1] != ("algorithms",) or len(place) < 2 for place in places):
            raise
        unable = {place[1] for place in places}
        return [one for number, one in enumerate(every) if number not in unable]
    return every


def _path(entry: Any) -> bool:
    """Whether an entry is an algorithm of the user's own."""
    return is_path(str(entry if isinstance(entry, str) else entry.get("use") or next(iter(entry))))


def _entry(choice: AlgorithmChoice) -> Entry:
    return {"use": choice.file or choice.name, "label": choice.label, **choice.hyper}


def _settings(entry: Entry) -> list[Entry]:
    """Return the algorithm as it is, and with other local steps if it has any, as far as it takes them."""
    from testbed.node.algorithm_loader import find_algorithm
    from testbed.spec.run import AlgorithmChoice

    name = str(entry["use"])
    kind = find_algorithm(AlgorithmChoice(name, name, file=name if is_path(name) else ""))
    fields = {field.name: field.default for field in dataclasses.fields(kind.Hyper)}
    if "local_steps" not in fields:
        return [entry]
    hyper = {key: value for key, value in entry.items() if key in fields}

    def possible(number: int) -> bool:
        try:
            kind.Hyper(**{**hyper, "local_steps": number})
        except ValueError:  # not with its other hyper-parameters
            return False
        return True

    usual = entry.get("local_steps", fields["local_steps"])
    others = [number for number in LOCAL_STEPS if number != usual and possible(number)]
    return [entry, *({**entry, "label": f"{entry['label']}-{number}", "local_steps": number} for number in others)]
