"""Tests for parsing and formatting quantities."""

import math

import pytest
from hypothesis import given
from hypothesis import strategies as st

from testbed.spec.parsing.units import (
    DURATION,
    ENERGY_PER_BYTE,
    PERCENTAGE,
    POWER,
    RATE,
    SIZE,
    Quantity,
    format_quantity,
    parse_quantity,
)


@pytest.mark.parametrize(
    ("text", "kind", "value"),
    [
        ("100 Mbit/s", RATE, 100e6),
        ("2.5 Gbit/s", RATE, 2.5e9),
        ("100Mbit / s", RATE, 100e6),
        ("10 Mbps", RATE, 10e6),
        ("1 MB/s", RATE, 8 * 1000 * 1000),
        ("941 Mbits/sec", RATE, 941e6),  # iperf
        ("8.53 Kbits/sec", RATE, 8530),
        ("100mbit", RATE, 100e6),  # tc
        ("1gibit", RATE, 1024**3),
        ("1000Mb/s", RATE, 1e9),  # ethtool
        ("94.3 Mbps", RATE, 94.3e6),  # speedtest
        ("12.5 MBps", RATE, 100e6),
        ("10 Gigabit", RATE, 10e9),  # AWS
        ("12.5 megabytes per second", RATE, 100e6),
        ("1,234.5 Mbps", RATE, 1234.5e6),
        ("12,5 Mbit/s", RATE, 12.5e6),
        ("20 ms", DURATION, 0.02),
        ("20 msec", DURATION, 0.02),
        ("30 usecs", DURATION, 0.00003),
        ("5 mins", DURATION, 300),
        ("10 us", DURATION, 0.00001),
        ("10 \u00b5s", DURATION, 0.00001),
        ("10 \u03bcs", DURATION, 0.00001),
        ("2 min", DURATION, 2 * 60),
        ("1.5 hours", DURATION, 5400),
        ("0 ms", DURATION, 0),
        ("64 kB", SIZE, 64 * 1000),
        ("64 KiB", SIZE, 64 * 1024),
        ("44.7 MB", SIZE, 44_700_000),
        ("16 kbit", SIZE, 16_000 // 8),
        ("80 %", PERCENTAGE, 0.8),
        ("0.1%", PERCENTAGE, 0.001),
        ("100 %", PERCENTAGE, 1),
        ("250 mW", POWER, 0.25),
        ("1.5 kW", POWER, 1500),
        ("2 MW", POWER, 2_000_000),
        ("10 watts", POWER, 10),
        ("5 J/MB", ENERGY_PER_BYTE, 5e-6),
        ("100 mJ/Mbit", ENERGY_PER_BYTE, 8e-7),
        ("0.06 kWh/GB", ENERGY_PER_BYTE, 216e-6),
    ],
)
def test_parses_quantity(text: str, kind: Quantity, value: float) -> None:
    assert parse_quantity(text, kind) == value


@pytest.mark.parametrize(
    ("text", "kind", "message"),
    [
        ("100 Mbt/s", RATE, 'unknown unit in "100 Mbt/s"; did you mean "Mbit/s"?'),
        ("20 MS", DURATION, 'unknown unit in "20 MS"; did you mean "ms"?'),
        ("2 m", DURATION, 'unknown unit in "2 m"; did you mean "min"?'),
        ("3 mB/s", RATE, 'unknown unit in "3 mB/s"; did you mean "MB/s"?'),
        ("64 KB", SIZE, 'ambiguous unit in "64 KB"; use 64 kB or 64 KiB.'),
        ("64k", SIZE, 'ambiguous unit in "64k"; use 64 kB or 64 KiB.'),
        ("112 MBytes/sec", RATE, 'ambiguous unit in "112 MBytes/sec"; use 112 MB/s or 112 MiB/s.'),  # iperf uses MiB
        ("100mbps", RATE, 'ambiguous unit in "100mbps"; use 100 Mbit/s or 100 MB/s.'),  # tc uses MB/s
        ("100 MBPS", RATE, 'ambiguous unit in "100 MBPS"; use 100 Mbit/s or 100 MB/s.'),
        ("10G", RATE, 'ambiguous unit in "10G"; use 10 Gbit/s or 10 GB/s.'),
        ("44.7 Mb", SIZE, 'ambiguous unit in "44.7 Mb"; use 44.7 Mbit or 44.7 MB.'),
        ("4,750 Mbps", RATE, 'ambiguous number "4,750"; use 4750 or 4.750.'),
        ("5 parsecs", RATE, 'expected a data rate such as "100 Mbit/s", got "5 parsecs".'),
        (100, RATE, '100 has no unit; expected a data rate such as "100 Mbit/s".'),
        ("100", DURATION, '100 has no unit; expected a duration such as "20 ms".'),
        (math.nan, DURATION, 'nan has no unit; expected a duration such as "20 ms".'),
        (0.8, PERCENTAGE, '0.8 has no unit; did you mean "80%" or "0.8%"?'),
        ("20 ms", RATE, '"20 ms" is a duration; expected a data rate such as "100 Mbit/s".'),
        ("100 MB", RATE, '"100 MB" is a size; expected a data rate such as "100 Mbit/s".'),
        ("10 Mbit/s", DURATION, '"10 Mbit/s" is a data rate; expected a duration such as "20 ms".'),
        ("5 %", SIZE, '"5 %" is a percentage; expected a size such as "64 kB".'),
        ("10 J", POWER, 'expected a power such as "10 W", got "10 J".'),
        ("10 w", POWER, 'unknown unit in "10 w"; did you mean "W"?'),
        ("5 W", ENERGY_PER_BYTE, '"5 W" is a power; expected a per-byte energy such as "5 J/MB".'),
        ("5 J/Mb", ENERGY_PER_BYTE, 'ambiguous unit in "5 J/Mb"; use 5 J/Mbit or 5 J/MB.'),
        ("-5 ms", DURATION, 'must not be negative, got "-5 ms".'),
        ("0 bit/s", RATE, 'must be greater than 0, got "0 bit/s".'),
        ("101 %", PERCENTAGE, 'must be at most 100%, got "101 %".'),
        ("3 bit", SIZE, 'expected an integer number of bytes, got "3 bit".'),
        ("1e999 s", DURATION, "too large"),
        ("nan ms", DURATION, 'expected a duration such as "20 ms", got "nan ms".'),
        ("inf s", DURATION, 'expected a duration such as "20 ms", got "inf s".'),
        ("ms", DURATION, 'expected a duration such as "20 ms", got "ms".'),
        ("2 s**2", DURATION, 'expected a duration such as "20 ms", got "2 s**2".'),
        (True, RATE, 'expected a data rate such as "100 Mbit/s", got true.'),
        (["1 s"], DURATION, 'expected a duration such as "20 ms", got a list.'),
        (None, SIZE, 'expected a size such as "64 kB", got an empty value.'),
    ],
)
def test_rejects_invalid_quantity(text: object, kind: Quantity, message: str) -> None:
    with pytest.raises(ValueError) as excinfo:
        parse_quantity(text, kind)
    assert message in str(excinfo.value)


POSITIVE = st.floats(min_value=0, exclude_min=True, allow_infinity=False, allow_nan=False)


@given(POSITIVE)
def test_rate_round_trip(value: float) -> None:
    assert parse_quantity(format_quantity(value, RATE), RATE) == value


@given(st.floats(min_value=0, allow_infinity=False, allow_nan=False))
def test_duration_round_trip(value: float) -> None:
    assert parse_quantity(format_quantity(value, DURATION), DURATION) == value


@given(st.integers(min_value=0, max_value=10**15))
def test_size_round_trip(value: int) -> None:
    assert parse_quantity(format_quantity(value, SIZE), SIZE) == value


@given(st.floats(min_value=0, max_value=1))
def test_percentage_round_trip(value: float) -> None:
    assert parse_quantity(format_quantity(value, PERCENTAGE), PERCENTAGE) == value


@given(st.integers(min_value=1, max_value=10**6))
def test_unit_conversions_are_exact(number: int) -> None:
    assert parse_quantity(f"{number * 1000} kbit/s", RATE) == parse_quantity(f"{number} Mbit/s", RATE)
    assert parse_quantity(f"{number * 1000} us", DURATION) == parse_quantity(f"{number} ms", DURATION)
    assert parse_quantity(f"{number} kB/s", RATE) == parse_quantity(f"{8 * number} kbit/s", RATE)
    assert parse_quantity(f"{number} KiB", SIZE) == 1024 * number


@given(st.text(max_size=30))
def test_fuzzed_text_raises_only_value_error(text: str) -> None:
    for kind in (RATE, DURATION, SIZE, PERCENTAGE, POWER, ENERGY_PER_BYTE):
        try:
            value = parse_quantity(text, kind)
        except ValueError:
            continue
        assert value >= 0 and math.isfinite(value)


def generate_typos(word: str) -> set[str]:
    """Return all single-character deletions, duplications and transpositions of `word`."""
    splits = [(word[:index], word[index:]) for index in range(1, len(word))]
    typos = {a + b[1:] for a, b in splits} | {a + b[0] + b for a, b in splits}
    return typos | {a + b[1] + b[0] + b[2:] for a, b in splits if len(b) > 1}


@pytest.mark.parametrize("kind", [RATE, DURATION, SIZE, PERCENTAGE, POWER, ENERGY_PER_BYTE])
def test_typo_suggestions_preserve_magnitude(kind: Quantity) -> None:
    """A suggestion for a misspelt unit must have the same magnitude as the intended unit."""
    for word, factor in kind.units.items():
        for typo in generate_typos(word) - {"m"}:  # "m" is treated as minutes
            try:
                parse_quantity(f"1000 {typo}", kind)
            except ValueError as error:
                if "did you mean" in str(error):
                    suggested = kind.units[str(error).split('"')[3]]
                    assert max(suggested / factor, factor / suggested) < 1.1, (word, typo, error)  # allows TiB for TB


@pytest.mark.parametrize(
    ("value", "kind", "text"),
    [
        (1e8, RATE, "100 Mbit/s"),
        (0.02, DURATION, "20 ms"),
        (120, DURATION, "120 s"),
        (64000, SIZE, "64 kB"),
        (0.8, PERCENTAGE, "80 %"),
        (0, DURATION, "0 ns"),
    ],
)
def test_formats_quantity(value: float, kind: Quantity, text: str) -> None:
    assert format_quantity(value, kind) == text
