"""Claims of papers about algorithms, open questions about them, and the experiments that test them."""

from __future__ import annotations

from pathlib import Path
from typing import Annotated, Any, Self

from pydantic import AfterValidator, BeforeValidator, Field, model_validator

from testbed.spec.parsing.diagnostics import shown
from testbed.spec.parsing.section import Section
from testbed.spec.parsing.units import SHARE, parse
from testbed.spec.parsing.yaml_loader import read, validated


def _as_shown(where: Any) -> Any:
    """The values as text, because a sweep names them so: `workers: 8` means "8"."""
    return {axis: shown(value).strip('"') for axis, value in where.items()} if isinstance(where, dict) else where


def _rising(factors: list[float]) -> list[float]:
    if factors != sorted(factors):
        raise ValueError(f"{factors} is in descending order; write the smaller factor first")
    return factors


Factors = Annotated[list[Annotated[float, Field(gt=0)]], Field(min_length=2, max_length=2), AfterValidator(_rising)]


class Claim(Section):
    """One claim of a paper."""

    claim: Annotated[str, Field(examples=["NetMax is 1.9 times faster than AD-PSGD"])]
    source: Annotated[str, Field(examples=["arXiv 2009.05766"])]
    experiment: Annotated[str, Field(examples=["paper/netmax.yaml"])]
    """A file, relative to the folder of the claims file."""
    where: Annotated[dict[str, str], BeforeValidator(_as_shown), Field(examples=["{workers: 8}"])] = Field(
        default_factory=dict
    )
    """The combination of the experiment's matrix; empty if it has no matrix."""
    algorithm: Annotated[str, Field(examples=["netmax"])]
    faster_than: Annotated[dict[str, Factors], Field(min_length=1, examples=["{adpsgd: [1.9, 1.9]}"])]
    """The lowest and the highest factor claimed over each algorithm."""
    why: str = ""
    """An explanation of the outcome, written by hand once it is known."""


def _share(score: Any) -> Any:
    """A score as a number: 0.8 for "80 %"."""
    if isinstance(score, str) and not score.rstrip().endswith("%"):
        raise ValueError(f'"{score}" is not a score; write it like 4.62, or "80 %" for an accuracy')
    return parse(score, SHARE) if isinstance(score, str) else score


class Ending(Section):
    """How good models are at the end of training, as published."""

    claim: Annotated[str, Field(examples=["DiLoCo loses nothing with 50 local steps"])]
    source: Annotated[str, Field(examples=["arXiv 2311.08105"])]
    experiment: Annotated[str, Field(examples=["paper/language-curves.yaml"])]
    """A file without a matrix, relative to the folder of the claims file."""
    final: Annotated[
        dict[str, Annotated[float, BeforeValidator(_share), Field(gt=0)]],
        Field(min_length=1, examples=["{allreduce: 4.62, diloco: 4.64}"]),
    ]
    """The published score of each algorithm, in the metric of the experiment's target."""
    why: str = ""
    """An explanation of the outcome, written by hand once it is known."""


class Study(Section):
    """A question that no paper answers but that a claim raises."""

    question: Annotated[str, Field(examples=["What of NetMax makes it fast?"])]
    experiment: Annotated[str, Field(examples=["paper/netmax-parts.yaml"])]
    answer: str = ""
    """What the results say, written by hand."""


class Claims(Section):
    """A file of claims and studies."""

    claims: Annotated[list[Claim], Field(examples=["[{claim: NetMax is faster than AD-PSGD, ...}]"])] = Field(
        default_factory=list
    )
    endings: Annotated[list[Ending], Field(examples=["[{claim: DiLoCo loses nothing, ...}]"])] = Field(
        default_factory=list
    )
    studies: Annotated[list[Study], Field(examples=["[{question: What makes it fast?, ...}]"])] = Field(
        default_factory=list
    )
    summary: str = ""
    """What all of it comes to, in a few sentences for the top of the page, written by hand."""

    @model_validator(mode="after")
    def _says_something(self) -> Self:
        if not self.claims and not self.endings:
            raise ValueError("there is neither a claim nor an ending; add one under `claims` or `endings`")
        return self

    def unexplained(self) -> Claims:
        """A copy without the explanations and answers written by hand."""
        claims = [claim.model_copy(update={"why": ""}) for claim in self.claims]
        endings = [ending.model_copy(update={"why": ""}) for ending in self.endings]
        studies = [study.model_copy(update={"answer": ""}) for study in self.studies]
        return Claims(claims=claims, endings=endings, studies=studies)

    @property
    def experiments(self) -> list[str]:
        """All experiment files named here, each once."""
        parts: tuple[Claim | Ending | Study, ...] = (*self.claims, *self.endings, *self.studies)
        return list(dict.fromkeys(one.experiment for one in parts))


def read_claims(file: Path) -> Claims:
    """Read a claims file; SpecError lists everything that is wrong with it."""
    document = read(file)
    return validated(document, lambda: Claims.model_validate(document.value))
