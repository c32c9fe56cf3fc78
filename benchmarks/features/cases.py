"""What `features.py` times."""

import shlex
from dataclasses import dataclass


@dataclass(frozen=True)
class Case:
    """A command or a Python statement, and its reference in `plain.py`."""

    name: str
    arguments: tuple[str, ...]
    """The arguments of the Python interpreter."""
    reference: str = ""
    """Empty if the case is one of `session.py`, which prints its own measurements."""
    needs: str = ""
    """The case whose results this one reads."""
    grows: bool = True
    """Whether it has an input, whose large version is timed too."""
    stdin: str = ""


def command(line: str, reference: str, needs: str = "", *, again: bool = False, **keys: str | bool) -> Case:
    """Return the case of a `testbed` command."""
    name = f"{line}, again" if again else line
    return Case(name, ("-m", "testbed", *shlex.split(line)), reference, needs, **keys)  # type: ignore[arg-type]


def python(statement: str, reference: str, needs: str = "", *, grows: bool = True) -> Case:
    """Return the case of a statement that uses `tb`."""
    return Case(statement, ("-c", f"import testbed as tb; {statement}"), reference, needs, grows)


def run(name: str) -> Case:
    """Return the first run of an experiment."""
    return command(f"run {name}.yaml", f"train results/{name}")


def session(part: str, name: str) -> Case:
    """Return the measurements of `session.py` on an experiment's results."""
    return Case(f"{part} of {name}", ("-m", "session", part, f"results/{name}"), needs=f"run {name}.yaml")


STUDY, SWEEP, ONE = "run study.yaml", "run sweep.yaml", "run one.yaml"
READ_STUDY, READ_SWEEP = "read results/study", "read results/sweep"
WITHOUT_INPUT = (
    "--help", "algorithms", "models", "profiles", "data list", "network list", "kernel path", "doctor",
    "clean --dry-run", "new experiment new.yaml", "new algorithm idea", "new notebook", "new schema",
)  # fmt: skip
OTHER_RUNS = (
    "long", "seeds", "tune", "gossip", "netmax", "failures", "metrics", "quantised", "cnn", "lstm", "transformer",
    "optimiser", "sites", "pictures", "emulated",
)  # fmt: skip
CASES = [
    *(command(line, "start", grows=False) for line in WITHOUT_INPUT),
    command("measure-step cnn", "torch", grows=False),
    command("check study.yaml", "pandas"),
    command("check sweep.yaml", "pandas"),
    command("check sites.yaml", "csv"),
    command("data get ./own.py:load", "torch"),
    command("network show network.yaml", "map"),
    command("network check star.yaml", "pandas"),
    command("mininet star.yaml", "pandas", stdin="pingall\n"),
    command("exec one.yaml -- true", "pandas"),
    command("run study.yaml --dry-run", "pandas"),
    run("study"),
    command(STUDY, READ_STUDY, STUDY, again=True),
    command("report study.yaml", READ_STUDY, STUDY),
    command("report study.yaml --target 70%", "draw results/study results/study/target=70", STUDY),
    command("report study.yaml --paper", "draw results/study results/study/paper", STUDY),
    command("report study.yaml --paper", READ_STUDY, "report study.yaml --paper", again=True),
    command("export study.yaml --to tensorboard", READ_STUDY, STUDY),
    command("trace study.yaml", "read results/study/adpsgd", STUDY),
    command("watch results/study", "pandas", STUDY),
    command("gallery study.yaml", READ_STUDY, STUDY),
    python("tb.load('results/study').answer", READ_STUDY, STUDY),
    python("tb.run('study.yaml')", READ_STUDY, STUDY),
    python("tb.load_or_run('study.yaml')", READ_STUDY, STUDY),
    session("results", "study"),
    session("pages", "study"),
    run("sweep"),
    command("report sweep.yaml --paper", "draw results/sweep results/sweep/paper", SWEEP),
    command("atlas sweep.yaml", READ_SWEEP, SWEEP),
    command("claims claims.yaml", READ_SWEEP, SWEEP),
    session("pages", "sweep"),
    *map(run, OTHER_RUNS),
    run("one"),
    command("what-if one.yaml", "train results/one", ONE),
    python("tb.what_if('one.yaml').plot()", "read results/one-what-if", "what-if one.yaml"),
    python(
        "import json; keys = json.load(open('one.yaml')); keys['workload']['save_model'] = True; "
        "tb.run(tb.Experiment('saved', **keys)).state_dict()",
        "train results/saved",
    ),
    python("tb.load_network('network.yaml')", "start"),
    python("tb.read_labelled_text('sites/*.csv', 'x0', 'churn')", "csv"),
    python("tb.load_dataset('fashion-mnist')", "pandas", grows=False),
    python("tb.load_algorithm('netmax')", "pandas", grows=False),
    *(Case(f"solver of NetMax: {name}", ("-m", "solver", name), "pandas") for name in ("auto", "grid")),
    command("calibrate one.yaml --results calibrated", "train calibrated/one"),
    command("advise one.yaml --algorithms fedavg,ssgd --results advice", "train advice/", grows=False),
]
NOT_TIMED = {
    "kernel build": "compiles Linux; see fresh_clone.py",
    "network measure": "probes other machines for a fixed time",
    "serve": "runs until it is stopped; its pages are timed",
    "tb.open_objects": "is called by exported code",
    "tb.restore_global": "is called by exported code",
}
