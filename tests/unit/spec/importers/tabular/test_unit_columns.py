"""Tests of the columns beside a table's measurements: units apply, and the others have no effect."""

from pathlib import Path

import pytest

from testbed.spec.importers.backbones.measurements import load_measurements
from testbed.spec.parsing.mapping import ColumnMapping


def read(directory: Path, text: str, **units: str) -> list[float | None]:
    """Return the RTT and the bandwidth of each link."""
    (directory / "links.csv").write_text(text)
    links = load_measurements(directory / "links.csv", ColumnMapping(units=units)).links
    return [value for link in links for value in (2 * link.forward.delay, link.forward.rate)]


@pytest.mark.parametrize("bandwidth", ["80", "80.0"])
@pytest.mark.parametrize("cell", ["192.168.100.101", "1.234.567", '"3,5 stars"'])
def test_unused_column_does_not_change_numbers(cell: str, bandwidth: str, tmp_path: Path) -> None:
    text = f"source,target,note,rtt_ms,mbit_per_s\nparis,tokyo,{cell},220.412,{bandwidth}\n"
    assert read(tmp_path, text) == pytest.approx([0.220412, 80e6])


@pytest.mark.parametrize("units", [{}, {"bandwidth": "Mbit/s"}])
@pytest.mark.parametrize(
    "columns",
    [
        ("rtt_ms,bandwidth,unit", "7,4.2,Gbits/sec", "220,80,Mbits/sec"),
        ("Units,rtt_ms,bandwidth", "Gbps,7,4.2", "MB/s,220,10"),
        ("rtt,unit,bandwidth,unit", "7000,us,4.2,Gbit/s", "0.22,s,80,Mbit/s"),
        ("rtt,bandwidth,bw_unit,rtt_unit", "7000,4.2,Gbit/s,us", "220,80,Mbit/s,ms"),
        ("duration,unit,rtt,mbit_per_s", "10,s,7,4200", "10,s,220,80"),
    ],
)
def test_column_of_units(columns: tuple[str, ...], units: dict[str, str], tmp_path: Path) -> None:
    text = "source,target,{}\nparis,lyon,{}\nparis,tokyo,{}\n".format(*columns)
    assert read(tmp_path, text, **units) == pytest.approx([0.007, 4.2e9, 0.22, 80e6])
