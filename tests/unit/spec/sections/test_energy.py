"""Tests for the `energy` section."""

from pathlib import Path

import pytest

from testbed.spec.loader.expand import expand
from testbed.spec.sections.power import Power
from testbed.spec.spec_yaml import write_spec_yaml
from tests.support.small_experiment import FILE, collect_diagnostics, load

FULL = Power(computing=10, waiting=3, sent=5e-6, received=4e-6)
PI = Power(7.2, 1.6)


def with_energy(energy: str) -> str:
    return f"{FILE}energy: {energy}\n"


@pytest.mark.parametrize(
    ("energy", "power"),
    [
        ("{computing: 10 W, waiting: 3 W, sent: 5 J/MB, received: 4 J/MB}", {"w1": FULL, "w2": FULL}),
        ("{computing: 0.01 kW, waiting: 3000 mW, sent: 625 mJ/Mbit, received: 4 mJ/kB}", {"w1": FULL, "w2": FULL}),
        ("raspberry-pi-4", {"w1": PI, "w2": PI}),
        ("{device: raspberry-pi-4, waiting: 2 W, sent: 5 J/MB}", dict.fromkeys(("w1", "w2"), Power(7.2, 2, 5e-6))),
        ("[raspberry-pi-4, {computing: 1 W, waiting: 0 W}]", {"w1": PI, "w2": Power(1, 0)}),
        ("{workers: raspberry-pi-4, server: {waiting: 60 W}}", {"w1": PI, "w2": PI, "server": Power(0, 60)}),
        ("./laptop.yaml", {"w1": Power(30, 8), "w2": Power(30, 8)}),
    ],
)
def test_assigns_power_models_to_hosts(tmp_path: Path, energy: str, power: dict[str, Power]) -> None:
    (tmp_path / "laptop.yaml").write_text("device: Laptop\nenergy: {computing: 30 W, waiting: 8 W}\n")
    assert load(tmp_path, with_energy(energy)).power == power


def test_defaults_to_power_of_step_profile(tmp_path: Path) -> None:
    text = "device: Laptop\nmodel: mlp\nstep: {base: 1 ms, sample: 1 ms}\n"
    (tmp_path / "fast.yaml").write_text(text)
    (tmp_path / "known.yaml").write_text(f"{text}energy: {{computing: 30 W, waiting: 8 W}}\n")
    assert load(tmp_path, FILE.replace("40 ms", "./fast.yaml")).power == {}
    metered = FILE.replace("40 ms", "./known.yaml")
    assert load(tmp_path, metered).power["w2"] == Power(30, 8)
    assert load(tmp_path, f"{metered}energy: raspberry-pi-4\n").power["w2"] == PI


def test_does_not_affect_run_specs(tmp_path: Path) -> None:
    plain, metered = (expand(load(tmp_path, text)) for text in (FILE, with_energy("raspberry-pi-4")))
    assert [write_spec_yaml(run) for run in plain] == [write_spec_yaml(run) for run in metered]


@pytest.mark.parametrize(
    ("energy", "message"),
    [
        (
            "{computing: 10, waiting: 3 W}",
            'energy.computing: 10 has no unit; expected a power such as "10 W".',
        ),
        ("{computing: 10 J, waiting: 3 W}", 'energy.computing: expected a power such as "10 W", got "10 J".'),
        (
            "{computing: 1 W, waiting: 1 W, sent: 5 W}",
            'energy.sent: "5 W" is a power; expected a per-byte energy such as "5 J/MB".',
        ),
        (
            "{computing: 1 W, waiting: 1 W, sent: 5 J/Mb}",
            'energy.sent: ambiguous unit in "5 J/Mb"; use 5 J/Mbit or 5 J/MB.',
        ),
        ("{computing: 10 W}", 'energy.waiting: missing required key; use e.g. "waiting: 3 W".'),
        ("{computing: 10 W, wating: 3 W}", 'energy.wating: "wating" is not a known key; did you mean "waiting"?'),
        ("10 W", 'energy: "10 W" is not a device or a mapping such as {computing: 10 W, waiting: 3 W}.'),
        ("raspberry-pi4", 'did you mean "raspberry-pi-4"?'),
        ("p100/resnet-50", 'energy: "p100/resnet-50" is not a device'),
        ("./none.yaml", 'energy: no such file: "./none.yaml"; expected a device profile, relative to '),
        ("./fast.yaml", 'energy: "./fast.yaml" has no power data; add e.g. "energy: {computing: 10 W, waiting: 3 W}".'),
        (
            "5",
            "energy: expected a device such as orange-pi-5 or a mapping such as {computing: 10 W, waiting: 3 W}, "
            "got 5.",
        ),
        ("[raspberry-pi-4]", "energy: expected one entry per worker (2), got 1."),
        ("[raspberry-pi-4, {computing: 1 W}]", 'energy[1].waiting: missing required key; use e.g. "waiting: 3 W".'),
        ("{server: {waiting: 60 W}}", 'energy.workers: missing required key; use e.g. "workers: raspberry-pi-4".'),
        (
            "{workers: rock-5b, server: {computing: 60 W}}",
            'energy.server.waiting: missing required key; use e.g. "waiting: 60 W".',
        ),
    ],
)
def test_rejects_invalid_energy(tmp_path: Path, energy: str, message: str) -> None:
    (tmp_path / "fast.yaml").write_text("device: Laptop\nmodel: mlp\nstep: {base: 1 ms, sample: 1 ms}\n")
    (error,) = collect_diagnostics(tmp_path, with_energy(energy))
    assert error.startswith("small.yaml:10: ") and message in error


def test_rejects_missing_or_worker_server(tmp_path: Path) -> None:
    """A server that is also a worker would be counted twice."""
    sites = "network: {sites: {a: {hosts: [h1, h2]}}, links: []"
    text = with_energy("{workers: rock-5b, server: {waiting: 60 W}}").replace("[ssgd]", "[gossip]")
    sections = text[text.index("workload:") :]
    (absent,) = collect_diagnostics(tmp_path, f"{sites}}}\n{sections}")
    assert "energy.server: the network has no server; remove this key." in absent
    (worker,) = collect_diagnostics(tmp_path, f"{sites}, server: h1, workers: [h1, h2]}}\n{sections}")
    assert "energy.server: h1 is already counted as a worker; remove this key." in worker


def test_power_only_profile_cannot_define_step(tmp_path: Path) -> None:
    (tmp_path / "board.yaml").write_text("device: Board\nenergy: {computing: 7 W, waiting: 2 W}\n")
    (custom,) = collect_diagnostics(tmp_path, FILE.replace("40 ms", "./board.yaml"))
    expected = 'compute.step: profile "./board.yaml" has no step time; add e.g. "step: {base: 10 ms, sample: 1 ms}".'
    assert expected in custom
    (builtin,) = collect_diagnostics(tmp_path, FILE.replace("40 ms", "raspberry-pi-4"))
    assert 'compute.step: "raspberry-pi-4" is not a duration, profile path or built-in profile' in builtin
