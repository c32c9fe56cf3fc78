"""The `prices` section and `total_steps`, which affect only the analysis.

prices: {device_hour: 2.5, gb_between_sites: 0.02, currency: USD}
total_steps: 100k
"""

import re
from collections.abc import Iterator
from typing import Annotated, Any, Self

from pydantic import (
    BeforeValidator,
    Field,
    ModelWrapValidatorHandler,
    PlainValidator,
    TypeAdapter,
    ValidationInfo,
    field_validator,
    model_validator,
)

from testbed.network.model import Network
from testbed.spec.parsing.counts import parse_count
from testbed.spec.parsing.diagnostics import field_error, quote, value_error
from testbed.spec.parsing.locale_numbers import parse_number
from testbed.spec.parsing.section import Section, accepts
from testbed.spec.pricing import Prices, Pricing

_Amount = Annotated[float, Field(ge=0, le=1e12, strict=True)]
_CURRENCY = r"[$€£¥₹]|[A-Z]{3}"
_PRICE = re.compile(
    rf"(?P<prefix>{_CURRENCY})? ?(?P<number>[\d.,]+) ?(?P<suffix>{_CURRENCY})?(?:(?: ?/ ?| per )(?P<unit>.+))?"
)
_UNITS = {"device_hour": ("h", "hr", "hour"), "gb_between_sites": ("GB",)}
_SYMBOLS = {
    **dict.fromkeys(("USD", "AUD", "CAD", "HKD", "MXN", "NZD", "SGD"), "$"),
    "EUR": "€", "GBP": "£", "JPY": "¥", "CNY": "¥", "INR": "₹",
}  # fmt: skip


def _match_price(value: Any) -> re.Match[str] | None:
    return _PRICE.fullmatch(" ".join(value.split())) if isinstance(value, str) else None


@accepts(str)
def _parse_price(value: Any, info: ValidationInfo) -> Any:
    """Return the amount of a price such as "$2.50/h" or "2,50 €", and any other value unchanged."""
    match = _match_price(value)
    if match is None:
        return value
    units = _UNITS[str(info.field_name)]
    if match["unit"] not in (None, *units):
        raise value_error(f'a price per {units[-1]}, such as "$2.50/{units[0]}"', value)
    separators = "." if match["prefix"] == "$" else ""
    return float(parse_number(match["number"], separators))


@accepts(_Amount, str, dict[str, _Amount | str])
def _parse_device_hour(value: Any, info: ValidationInfo) -> float | dict[str, float]:
    if isinstance(value, dict):
        amounts = {site: _parse_price(price, info) for site, price in value.items()}
        return TypeAdapter(dict[str, _Amount]).validate_python(amounts)
    amount: float = TypeAdapter(_Amount).validate_python(_parse_price(value, info))
    return amount


def _iter_currencies(value: Any) -> Iterator[str]:
    """Yield the currencies that a price, or the price of each site, names."""
    prices = value.values() if isinstance(value, dict) else [value]
    for match in filter(None, map(_match_price, prices)):
        yield from filter(None, match.group("suffix", "prefix"))


class PricesSection(Section):
    """The user's prices. There are no defaults."""

    device_hour: Annotated[float | dict[str, float], PlainValidator(_parse_device_hour), Field(examples=["2.5"])]
    """Price of one worker device for an hour, whether it computes or not; or such a price for each site."""
    gb_between_sites: Annotated[float, Field(ge=0, le=1e12, examples=["0.02"]), BeforeValidator(_parse_price)]
    """Price of 10^9 bytes sent from one site to another."""
    currency: Annotated[str, Field(examples=["USD"])] = ""
    """Unit that follows each amount. The default is the one that the prices name."""

    @model_validator(mode="wrap")
    @classmethod
    def _find_currency(cls, value: Any, handler: ModelWrapValidatorHandler[Self]) -> Self:
        section = handler(value)
        currency = section.currency
        for key in _UNITS:
            for name in _iter_currencies(dict(value)[key]):
                if not currency or currency == _SYMBOLS.get(name):
                    currency = name
                elif name not in (currency.upper(), _SYMBOLS.get(currency.upper())):
                    raise field_error(f"is in {quote(name)}, but the currency is {quote(currency)}; convert it.", key)
        return section.model_copy(update={"currency": section.currency or currency})

    @field_validator("currency")
    @classmethod
    def _check_currency(cls, currency: str) -> str:
        if len(currency) > 12 or not currency.isprintable():
            raise value_error('a name of at most 12 characters, such as "USD"', currency)
        return currency

    def check_sites(self, network: Network) -> None:
        """Require a price for each site with workers. Other names are allowed, since a sweep may vary the sites."""
        if not isinstance(self.device_hour, dict):
            return
        sites = dict.fromkeys(network.get_site(worker).name for worker in network.workers)
        if missing := [site for site in sites if site not in self.device_hour]:
            problem = f"no price for the workers in {', '.join(missing)}"
            raise field_error(f'{problem}; add e.g. "{missing[0]}: 2.5", or give one price for all.', "device_hour")


@accepts(float, str)
def parse_total_steps(value: Any) -> int:
    """Parse the number of steps that each worker takes in the whole job."""
    return parse_count(value, 1, 10**12, "a positive whole number of steps such as 5000 or 100k")


class PricingKeys(Section):
    """The two top-level keys on their own, for `testbed exec` and stored results."""

    prices: PricesSection | None = None
    total_steps: Annotated[int | None, PlainValidator(parse_total_steps)] = None

    @field_validator("prices")
    @classmethod
    def _check_sites(cls, prices: PricesSection | None, info: ValidationInfo) -> PricesSection | None:
        if prices and isinstance(info.context, Network):
            prices.check_sites(info.context)
        return prices

    def to_pricing(self) -> Pricing:
        """Convert the keys to a `Pricing`."""
        prices = Prices(**dict(self.prices)) if self.prices else None
        return Pricing(prices, self.total_steps)
