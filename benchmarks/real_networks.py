"""Predict measurements from real networks with the virtual engine, and with the best simple formula for each set.

    python benchmarks/real_networks.py [SET ...] [--save FILE] [--ring-pacing]

The measurements and their sources are in reference/measurements.yaml. The inputs are the published latencies, rates and
sizes. Only hivemind's hosts are calibrated, on two further points per model. iperf 2 and iperf3 must be installed.
A sensitive point is the median of three seeds. With sets, --save replaces only those in the file.
"""

import json
import math
import platform
import re
import shlex
import shutil
import subprocess
import sys
from collections.abc import Callable, Iterator, Sequence
from dataclasses import replace
from functools import partial
from itertools import combinations, count
from pathlib import Path
from statistics import median
from tempfile import TemporaryDirectory
from typing import Any, NamedTuple

import yaml
from checkpoint import Checkpoint, make_parser

from docs.generators.real_networks import MeasurementSet, Predictions, format_predictions
from testbed.engines.preflight import require_kernel
from testbed.engines.programs.prepare import prepare_programs
from testbed.engines.programs.supervisor import OutputLine, run_programs
from testbed.engines.virtual.guest import GUEST_ENV
from testbed.engines.virtual.kernel.recipe import compute_guest_digest
from testbed.network.model import FRAME_SIZE, MSS
from testbed.network.nccl import AWS_STREAMS
from testbed.record.tables import read_rows
from testbed.runner.programs import read_programs
from testbed.tools.measure.temporary_run import TIMEOUT, run_in_temp_dir
from testbed.version import version
from tests.support.loading import read_single

REFERENCE = Path(__file__).resolve().with_name("reference")
DATA = yaml.safe_load((REFERENCE / "measurements.yaml").read_text())
STOCK = {"buffer": "default"}
WINDOW = 3 * 2**20
"""Bytes in flight per connection with stock buffers: half of Linux's limit for receive buffers."""
AWS_MTU, NCCL_STREAMS = 9001, AWS_STREAMS
"""Defaults between AWS machines."""
MICRO_BATCHES = 64
NUM_SEEDS = 3
"""Seeds of a sensitive point."""
PATH = GUEST_ENV["PATH"]
"""The programs' PATH. Searching it takes microseconds of virtual time, which can move a sensitive point."""
ZONE = DATA["cloud"]["zone"]
MACHINE_BANDWIDTH = f"{ZONE['goodput'] * FRAME_SIZE / MSS:.0f} Mbit/s"

Settings = dict[str, Any]


class Point(NamedTuple):
    """A measurement, a formula's value for it, and the experiment that predicts it."""

    label: str
    measured: float
    formula: float
    experiment: Settings
    predict: Callable[[Path], float]
    is_sensitive: bool = False
    """Whether the prediction depends on the seed, through random loss or the time at which programs start."""


def time_algorithm(combine: Callable[[list[float]], float], file: Path) -> float:
    """Run an algorithm and combine the seconds that its workers log."""
    with run_in_temp_dir(read_single(file)[1][0]) as run_dir:
        return combine([row["value"] for row in read_rows(run_dir.table_path("notes")) if row["name"] == "seconds"])


def time_pipeline(file: Path) -> float:
    """Run a pipeline and return the seconds of its second step, for which all connections are open."""
    with run_in_temp_dir(read_single(file)[1][0]) as run_dir:
        spans = read_rows(run_dir.table_path("spans"))
        ends = sorted(row["end"] for row in spans if (row["node"], row["phase"]) == ("w1", "compute"))
    return float(ends[4 * MICRO_BATCHES - 1] - ends[2 * MICRO_BATCHES - 1])


def read_output(pattern: str, file: Path) -> float:
    """Run programs and return the last number in their output that matches `pattern`."""
    run, (entry,) = read_programs(file)
    run = replace(run, algorithm=entry)
    directory = str(file.parent)
    programs = prepare_programs(entry.programs, run, directory, [f"PATH={PATH}"])
    lines: list[OutputLine] = []
    outcome = run_programs(require_kernel([run]), run, programs, directory, timeout=TIMEOUT, on_line=lines.append)
    output = "\n".join(f"{line.name} {line.text}" for line in lines)
    if outcome.error or any(outcome.exit_codes.values()):
        raise RuntimeError(f"{output}\n{outcome.error or outcome.exit_codes}")
    return float(re.findall(pattern, output)[-1])


def make_training(network: Settings, file: str, payload: str, **hyper: float) -> Settings:
    """Return an experiment in which an algorithm of `REFERENCE` exchanges vectors of `payload` bytes once."""
    return {
        "network": network,
        "workload": {"data": "digits", "model": "mlp", "batch_size": 8, "lr": 0.1, "payload": payload},
        "compute": {"step": "1 ms"},
        "algorithms": [{"use": str(REFERENCE / file), **hyper}],
        "fidelity": {"flows": 0},
        "horizon": {"rounds": 1, "time": "1 h", "evaluate_every": "1 h", "target": "99%"},
    }


def make_transfer(link: Settings, tcp: Settings, server: str, client: str) -> Settings:
    """Return an experiment in which a client sends to a server over one link."""
    sites = {"a": {"hosts": ["w1"]}, "b": {"hosts": ["w2"]}}
    return {
        "network": {"sites": sites, "links": [{"between": ["a", "b"], **link}], "tcp": tcp},
        "programs": [{"run": server, "on": "w2", "service": True}, {"run": client, "on": "w1", "after": "1 s"}],
    }


def make_shaped_cluster(machines: int, delay: float, rate: float, streams: int = 1) -> Settings:
    """Return AWS machines on a 10 Gbit/s switch, whose outgoing packets pass netem with a deep queue."""
    links = {"bandwidth": "10 Gbit/s", "delay": "25 us", "queue": "200 MB"}
    links |= {"up": {"bandwidth": f"{rate} Mbit/s", "delay": f"{delay} ms"}}
    return {"preset": "star", "workers": machines, "links": links, "mtu": AWS_MTU, "tcp": STOCK | {"streams": streams}}


def compute_window_rate(rtt: float) -> float:
    """Return the Mbit/s of a connection that stock buffers limit, at an RTT in ms."""
    return 8 * WINDOW / rtt / 1e3


def compute_ring_time(machines: int, size: float, rate: float) -> float:
    """Return the seconds of an ideal all-reduce of `size` bytes at `rate` Mbit/s."""
    return 2 * (machines - 1) / machines * 8 * size / rate / 1e6


def list_cloud_iperf() -> Iterator[Point]:
    for path, rtt, streams, goodput in DATA["cloud"]["iperf"]:
        link = {"bandwidth": MACHINE_BANDWIDTH, "rtt": f"{rtt} ms"}
        experiment = make_transfer(link, STOCK, "iperf -s", f"iperf -c w2 -t 10 -f k -P {streams}")
        pattern = rf"w1 .*{'SUM' if streams > 1 else ''}.* (\d+) Kbits/sec"
        formula = min(ZONE["goodput"], streams * compute_window_rate(rtt))
        yield Point(f"{path}, {streams} x {rtt} ms", goodput, formula, experiment, partial(read_megabits, pattern))


def read_megabits(pattern: str, file: Path) -> float:
    return read_output(pattern, file) / 1e3


def list_gloo() -> Iterator[Point]:
    for operation, machines, delay, rate, mib, milliseconds in DATA["gloo"]:
        experiment = {
            "network": make_shaped_cluster(machines, delay, rate),
            "programs": [shlex.join(map(str, (sys.executable, REFERENCE / "gloo.py", operation, mib)))],
        }
        # The copies that the busiest machine sends.
        copies = {"send": 1, "broadcast": machines - 1}.get(operation, 2 * (machines - 1) / machines)
        formula = copies * 8 * mib * 2**20 / min(rate, compute_window_rate(2 * delay)) / 1e3
        label = f"{operation}, {mib} MiB, {machines} x {rate} Mbit/s, {2 * delay} ms"
        read = partial(read_output, r"milliseconds: (\S+)")
        yield Point(label, milliseconds, formula, experiment, read, is_sensitive=machines == 8)


def list_nccl(is_paced: bool = False) -> Iterator[Point]:
    for _, machines, delay, rate, mib, milliseconds in DATA["nccl"]:
        network = make_shaped_cluster(machines, delay, rate, NCCL_STREAMS)
        network["tcp"]["ring_pacing"] = is_paced
        experiment = make_training(network, "ring.py", f"{mib} MiB")
        label = f"{mib} MiB, {machines} x {rate} Mbit/s, {2 * delay} ms"
        formula = compute_ring_time(machines, mib * 2**20, rate)
        yield Point(label, milliseconds / 1e3, formula, experiment, partial(time_algorithm, max))


def list_nccl_long_paths(operation: str) -> Iterator[Point]:
    for machines, delay, rate, operations in DATA["nccl_long_paths"]:
        if 2 * delay != 100:
            continue
        network = make_shaped_cluster(machines, delay, rate, NCCL_STREAMS)
        for mib, seconds in zip((256, 1024), operations[operation], strict=True):
            experiment = make_training(network, "synchronisation.py", f"{mib} MiB", sharded=operation == "sharded")
            label = f"{mib} MiB, {machines} x {rate} Mbit/s, {2 * delay} ms"
            formula = compute_ring_time(machines, mib * 2**20, rate)
            yield Point(label, seconds, formula, experiment, partial(time_algorithm, max))


def list_diloco(is_paced: bool = False) -> Iterator[Point]:
    for rate, seconds in DATA["diloco"]:
        links = {"bandwidth": f"{rate} Mbit/s", "rtt": "0 ms", "queue": "50 ms"}
        network = {"preset": "star", "workers": 4, "links": links, "mtu": 9000, "tcp": {"ring_pacing": is_paced}}
        experiment = make_training(network, "ring.py", "123.4 MB")
        formula = compute_ring_time(4, 123.4e6, rate)
        yield Point(f"4 x {rate} Mbit/s", seconds, formula, experiment, partial(time_algorithm, max))


def list_pipeline() -> Iterator[Point]:
    for stages, mib, unshaped, delay, rate, seconds in DATA["pipeline"]:
        # The backward pass recomputes the activations, so it is assumed to take three quarters of the time.
        slot = unshaped / (MICRO_BATCHES + stages - 1)
        passes = {"forward": slot / 4, "backward": 3 * slot / 4}
        network = make_shaped_cluster(stages, delay, rate, NCCL_STREAMS)
        # With as many samples per worker as micro-batches, a micro-batch has one sample per stage.
        model = {"layers": stages, "activation_bytes": round(mib * 2**20 / stages), "backward_fraction": 3 / 4}
        experiment = make_training(network, "", f"{mib} MiB")
        experiment["algorithms"] = [{"pipeline": {"micro_batches": MICRO_BATCHES, **model}}]
        experiment["workload"]["batch_size"], experiment["horizon"]["rounds"] = MICRO_BATCHES, 2
        experiment["compute"]["step"] = f"{MICRO_BATCHES * slot:.6f} s"
        transfer = 8 * mib * 2**20 / rate / 1e6
        formula = sum(
            (MICRO_BATCHES - 1) * max(step, transfer) + stages * step + (stages - 1) * (transfer + delay / 1e3)
            for step in passes.values()
        )
        label = f"{stages} stages, {mib} MiB, {rate} Mbit/s, {2 * delay} ms"
        yield Point(label, seconds, formula, experiment, time_pipeline)


def calibrate_host(model: Settings) -> tuple[float, float]:
    """Return a host's throughput in Mbit/s and its seconds per message, of which a round has two in sequence."""
    points = model["calibration"]
    megabits = sum(2 * (workers - 1) / workers * 8 * model["megabytes"] for workers, _, _ in points)
    idle = sum(total - sending for _, total, sending in points) / len(points)
    return megabits / sum(sending for _, _, sending in points), idle / 2


def list_averaging(in_one_zone: bool) -> Iterator[Point]:
    for name, model in DATA["cloud"]["averaging"].items():
        throughput, per_message = calibrate_host(model)
        for regions, seconds in model["steps"]:
            if in_one_zone != (len(regions) == 1):
                continue
            paths = {pair: DATA["cloud"]["regions"][" ".join(pair)] for pair in combinations(regions, 2)}
            names, lan = count(1), {"bandwidth": MACHINE_BANDWIDTH, "delay": f"{ZONE['rtt'] / 4} ms"}
            network = {
                "sites": {
                    site: {"hosts": [f"w{next(names)}" for _ in range(n)], "lan": lan} for site, n in regions.items()
                },
                "links": [
                    {"between": list(pair), "bandwidth": "100 Gbit/s", "rtt": f"{rtt - ZONE['rtt']:.1f} ms"}
                    for pair, (rtt, _) in paths.items()
                ],
                "routes": "fewest-links",
                "processing": {"throughput": f"{throughput:.0f} Mbit/s", "per_message": f"{per_message:.3f} s"},
                "tcp": STOCK,
            }
            workers, size = sum(regions.values()), model["megabytes"] * 1e6
            transfers = [2 * 8 * size / workers / goodput / 1e6 for _, goodput in paths.values()]
            formula = 2 * per_message + max([compute_ring_time(workers, size, throughput), *transfers])
            label = f"{name}, {', '.join(f'{n} {site}' for site, n in regions.items())}"
            experiment = make_training(network, "averaging.py", f"{model['megabytes']} MB")
            yield Point(label, seconds, formula, experiment, partial(time_algorithm, median))


def make_iperf3(label: str, measured: float, formula: float, link: Settings, tcp: Settings) -> Point:
    experiment = make_transfer(link, tcp, "iperf3 -s -i 0", "iperf3 -c w2 -t 60 -i 0 -f k")
    return Point(label, measured, formula, experiment, partial(read_megabits, r"(\d+) Kbits/sec\s+receiver"))


def list_bottleneck(key: str) -> Iterator[Point]:
    for congestion, queue, rate, rtt, goodput in DATA[key]:
        link = {"bandwidth": f"{rate} Mbit/s", "delay": "0.1 ms", "queue": f"{queue} KiB"}
        link |= {"backward": {"bandwidth": "10 Gbit/s", "delay": f"{rtt} ms"}}
        label = f"{congestion}, {queue} KiB, {rate} Mbit/s, {rtt} ms"
        tcp = {"congestion": congestion, "buffer": "200 MiB"}
        point = make_iperf3(label, goodput, rate * MSS / FRAME_SIZE, link, tcp)
        yield point._replace(is_sensitive=key == "shallow" and rate >= 500)


def list_loss() -> Iterator[Point]:
    for congestion, percent, goodput in DATA["loss"]:
        link = {"bandwidth": "2.5 Gbit/s", "rtt": "140 ms", "forward": {"loss": f"{percent}%"}}
        mathis = 8 * MSS / 140e3 * math.sqrt(1.5 / (percent / 100))  # Mathis et al., 1997
        formula = compute_window_rate(140) if congestion == "bbr" else mathis
        label = f"{congestion}, {percent}% loss"
        point = make_iperf3(label, goodput, formula, link, STOCK | {"congestion": congestion})
        yield point._replace(is_sensitive=True)


SETS: dict[str, tuple[str, Callable[[], Iterator[Point]], str, str]] = {
    "cloud-iperf": (
        "Mbit/s", list_cloud_iperf, "iperf goodput between clouds and continents, 14 to 272 ms, 1 to 80 streams [1]",
        "3 MiB per RTT and stream",
    ),
    "gloo": (
        "ms", list_gloo, "times of unmodified Gloo on machines with netem, 1 to 10 Gbit/s [2]",
        "bytes over the link rate or that window",
    ),
    "nccl": ("s", list_nccl, "NCCL all-reduce at 2 and 20 ms, against the unpaced built-in ring [2]", "ideal ring"),
    "nccl-100ms": (
        "s", partial(list_nccl_long_paths, "all_reduce"),
        "NCCL all-reduce at 100 ms, against the unpaced built-in ring [2]", "ideal ring",
    ),
    "nccl-sharded-100ms": (
        "s", partial(list_nccl_long_paths, "sharded"),
        "sharded averaging with NCCL at 100 ms, against the built-in `all_to_all` [2]", "bytes over the link rate",
    ),
    "diloco": (
        "s", list_diloco,
        "NCCL all-reduce without latency, 50 Mbit/s to 5 Gbit/s, against the unpaced built-in ring [3]", "ideal ring",
    ),
    "pipeline": (
        "s", list_pipeline, "a GPipe step on machines with netem, against the built-in `pipeline` [4]", "ideal pipeline"
    ),
    "hivemind-zone": ("s", partial(list_averaging, True), "hivemind's averaging in one zone [1]", "calibrated host"),
    "hivemind-wan": (
        "s", partial(list_averaging, False), "hivemind's averaging across clouds and continents [1]",
        "calibrated host, or the measured rate per pair",
    ),
    "bottleneck": (
        "Mbit/s", partial(list_bottleneck, "bottleneck"),
        "iperf3 goodput through a router: BBR, or CUBIC with a 10 MB queue [5]", "link rate",
    ),
    "shallow-queue": ("Mbit/s", partial(list_bottleneck, "shallow"), "CUBIC with a 100 kB queue [5]", "link rate"),
    "loss": (
        "Mbit/s", list_loss, "iperf3 goodput at 140 ms with 1.5% and 3% loss [6]",
        "Mathis et al., or the window for BBR",
    ),
}  # fmt: skip
"""The unit and the points of each set, and how docs/fidelity.md describes it and its formula."""
INFORMED_DESIGN = {"nccl", "diloco", "bottleneck", "shallow-queue"}
"""The sets that were in view when the sizes of a ring's pieces and of packet bursts were chosen."""
CALIBRATED = {"hivemind-zone", "hivemind-wan"}
REAL_WAN = {"cloud-iperf", "hivemind-wan"}
PACED = {"nccl": partial(list_nccl, True), "diloco": partial(list_diloco, True)}
"""The sets that `--ring-pacing` changes."""


def predict(point: Point, seed: int | None = None) -> float:
    experiment = point.experiment
    if seed is not None:
        experiment = experiment | {"seeds": [seed]}
    with TemporaryDirectory() as directory:
        file = Path(directory, "reference.yaml")
        file.write_text(yaml.safe_dump(experiment, sort_keys=False))
        return point.predict(file)


def describe_software() -> str:
    """Name the builds and versions that can shift events by microseconds."""
    iperf3 = subprocess.check_output(["iperf3", "--version"], text=True, timeout=60, env={"PATH": PATH})
    python = ".".join(platform.python_version_tuple()[:2])
    kernel = require_kernel([]).parent.name  # includes a digest of the source and the compiler
    return f"{kernel}, Python {python}, iperf {iperf3.split()[1]}"


def round_value(value: float) -> float:
    return float(f"{value:.5g}")


def predict_set(name: str, checkpoint: Checkpoint, is_paced: bool) -> MeasurementSet:
    """Predict and print the points of a set."""
    unit, list_points, _, _ = SETS[name]
    print(f"\n{f'{name} ({unit})':52}{'measured':>10}{'testbed':>10}{'error':>8}{'formula':>10}{'error':>8}")
    if is_paced:
        list_points = PACED.get(name, list_points)
    points: dict[str, Sequence[float]] = {}
    samples: dict[str, Sequence[float]] = {}
    for point in list_points():
        values = []
        for seed in range(1, NUM_SEEDS + 1) if point.is_sensitive else [1]:
            key = json.dumps([version(), compute_guest_digest(), point.experiment, seed])
            values.append(checkpoint.get(key, partial(predict, point, seed)))
        value = median(values)
        label = f"{point.label} ({len(points) + 1})" if point.label in points else point.label
        points[label] = [round_value(number) for number in (point.measured, value, point.formula)]
        line = f"{label:52}{point.measured:10.4g}{value:10.4g}{value / point.measured - 1:+8.1%}"
        line += f"{point.formula:10.4g}{point.formula / point.measured - 1:+8.1%}"
        if point.is_sensitive:
            samples[label] = [round_value(number) for number in values]
            line += f"  seeds: {min(values):.4g} to {max(values):.4g}"
        print(line, flush=True)
    measurements = MeasurementSet("", "", points, samples=samples, version=version(), software=describe_software())
    return describe_set(name, measurements)


def describe_set(name: str, measurements: MeasurementSet) -> MeasurementSet:
    """Add to the predictions of a set what the manual says about it."""
    unit, _, title, formula = SETS[name]
    return replace(
        measurements,
        title=title,
        formula=formula,
        unit=unit,
        informed_design=name in INFORMED_DESIGN,
        is_calibrated=name in CALIBRATED,
        is_real_wan=name in REAL_WAN,
    )


def merge_sets(stored: Predictions, sets: dict[str, MeasurementSet]) -> Predictions:
    """Replace some of the stored sets. The others keep their predictions and their version."""
    kept = dict(zip(SETS, stored.sets, strict=True))
    return Predictions([describe_set(name, item) for name, item in (kept | sets).items()])


def main() -> None:
    """Print every point, then the median absolute error and the range of the errors of each set."""
    parser = make_parser(__doc__, "real-networks")
    parser.add_argument("sets", nargs="*", metavar="SET", help=f"default: {', '.join(SETS)}")
    parser.add_argument("--save", type=Path, metavar="FILE", help="store the predictions, for the manual's table")
    parser.add_argument("--ring-pacing", action="store_true", help="predict nccl and diloco with tcp.ring_pacing")
    args = parser.parse_args()
    if args.save and args.ring_pacing:
        parser.error("--save stores the errors of the default settings; omit --ring-pacing")
    if unknown := [name for name in args.sets if name not in SETS]:
        parser.error(f"unknown set {unknown[0]}; choose from {', '.join(SETS)}")
    stored = None
    if args.save and args.sets:
        stored = Predictions.read(args.save) if args.save.is_file() else None
        if stored is None or len(stored.sets) != len(SETS):
            parser.error(f"--save: {args.save} lacks the other sets; omit the sets")
    if args.save and (args.save.is_dir() or not args.save.parent.is_dir()):
        parser.error(f"--save: cannot write {args.save}; name a file in an existing directory")
    if missing := [name for name in ("iperf", "iperf3") if not shutil.which(name, path=PATH)]:
        parser.error(f"{missing[0]} is not installed; on Debian, run: sudo apt-get install iperf iperf3")
    checkpoint = Checkpoint(args.output, args.budget)
    sets = {name: predict_set(name, checkpoint, args.ring_pacing) for name in args.sets or SETS}
    predictions = Predictions(list(sets.values()))
    print(f"\n{format_predictions(predictions)}")
    if stored:
        predictions = merge_sets(stored, sets)
    if args.save:
        predictions.write(args.save)


if __name__ == "__main__":
    main()
