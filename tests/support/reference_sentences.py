"""Each kind of sentence in an answer, with the condition under which the reference finds it true.

A check receives the reference's answer and the groups of its pattern.
"""

import math
import re
from collections.abc import Callable

from testbed.listing import NUMBER_WORDS
from tests.support.drawn_results import REFERENCE, TARGET
from tests.support.reference_answer import Answer, Entry

Check = Callable[..., bool]
CHECKS: dict[re.Pattern[str], Check] = {}
NAME = "adpsgd|fedavg|nbsync|netmax|ssgd|local"
PLACEHOLDERS = {
    "NAMES": rf"((?:{NAME}).*?)",
    "NAME": f"({NAME})",
    "SCORE": r"([\d.]+%?|diverged)",
    "TIME": r"([\d.]+) s",
    "SEEDS": r"(\w+) seeds?",
    "GOAL": r"(?:75%|loss 0\.25)",
    "BEST": "the (highest accuracy|lowest loss)",
    "NEED": "(no communication|only one final average)",
    "SUSTAIN": r"(?: for (\d) consecutive evaluations)?",
    "LIMIT": r"(?:([\d.]+) s to )?([\d.]+) s( \(limited by horizon.rounds\))?",
    "SHARE": r"(| in half of the seeds| in most seeds)( \(limited by horizon.rounds\))?",
    "LEAD": "(?:The lead|The one over (.+?))",
}
NEEDS = {"no communication": "no communication needed", "only one final average": "one final average suffices"}


def sentence(pattern: str) -> Callable[[Check], Check]:
    """Register the check of the sentences that match a pattern."""
    expression = re.sub("|".join(PLACEHOLDERS), lambda match: PLACEHOLDERS[match[0]], pattern)
    return lambda check: CHECKS.setdefault(re.compile(expression + r"\."), check)


def find_entries(answer: Answer, text: str) -> list[Entry]:
    return [answer.entries[name] for name in re.findall(NAME, text)]


def is_rounded(text: str, value: float) -> bool:
    """Return whether a number, which may be a percentage, is `value` to its last digit."""
    number = text.removesuffix("%")
    scale = 100 if text.endswith("%") else 1
    return abs(float(number) - scale * value) <= 0.5001 / 10 ** len(number.partition(".")[2])


def is_final(answer: Answer, text: str, entry: Entry) -> bool:
    if math.isinf(entry.final) or len(entry.diverged) == len(entry.times):
        return text == "diverged"
    return is_rounded(text, answer.experiment.convert(entry.final))


def read_count(text: str) -> int:
    return int(text) if text.isdigit() else NUMBER_WORDS.index(text.replace("both", "two"))


def get_runner_up(answer: Answer) -> Entry:
    return next(entry for entry in answer.contenders if entry not in answer.winners)


def ends_at_target(answer: Answer, entry: Entry) -> bool:
    return answer.experiment.sustain > 1 and math.isinf(entry.time) and entry.final >= TARGET


def list_doubted(answer: Answer) -> list[Entry]:
    return [entry for entry in answer.contenders[1:] if answer.judge_pair(entry) == "uncertain lead"]


# The time to target


@sentence(r"NAME reaches GOAL( first,)? in TIME(?: \((\d+) of (\d+) seeds\))?")
def _(answer, name, first, time, reached, total):
    entry = answer.entries[name]
    counts = (int(reached), int(total)) if reached else (len(entry.times),) * 2
    is_right = counts == (entry.num_reached, len(entry.times)) and bool(first) == (len(answer.ranked) > 1)
    return is_right and answer.winners == [entry] and is_rounded(time, entry.time)


def are_joint_winners(answer: Answer, text: str) -> bool:
    items = re.findall(rf"({NAME}) \((?:loss )?([^ )]+)", text)
    for name, number in items:
        entry = answer.entries[name]
        if not (is_rounded(number, entry.time) if answer.experiment.has_target else is_final(answer, number, entry)):
            return False
    return len(items) > 1 and find_entries(answer, text) == answer.winners


@sentence(r"NAMES tie for the shortest time to GOAL")
@sentence(r"After 120 s, NAMES tie")
def _(answer, names):
    return are_joint_winners(answer, names) and answer.is_shown_tie


@sentence(r"NAMES reach GOAL(?: first)?, but are too close to call with SEEDS")
@sentence(r"After 120 s, NAMES are too close to call with SEEDS")
def _(answer, names, seeds):
    has_seeds = read_count(seeds) == min(len(entry.times) for entry in answer.winners)
    return are_joint_winners(answer, names) and not answer.is_shown_tie and has_seeds


@sentence(r"NAMES reach GOAL(?: first)?, within one evaluation of each other")
def _(answer, names):
    return are_joint_winners(answer, names) and answer.unresolved == answer.winners


@sentence(r"NAMES reach GOAL by the first evaluation")
def _(answer, names):
    return are_joint_winners(answer, names) and answer.winners[-1].time < 2 * answer.interval


@sentence(r"NAME takes TIME(?:, ([\d.]+)x as long)?")
def _(answer, name, time, factor):
    entry = answer.entries[name]
    is_factor = is_rounded(factor, entry.time / answer.first.time) if factor else len(answer.winners) != 1
    return entry is get_runner_up(answer) and is_rounded(time, entry.time) and is_factor


def is_missing_runner_up(answer: Answer, entry: Entry, share: str, limit: str | None) -> bool:
    expected = " in half of the seeds" if 2 * entry.num_reached == len(entry.times) else " in most seeds"
    is_right = share == expected * bool(entry.num_reached) and bool(limit) == entry.is_stopped
    return is_right and entry is get_runner_up(answer) and math.isinf(entry.time)


@sentence(r"NAME does not reach it within TIMESHARE")
def _(answer, name, time, share, limit):
    entry = answer.entries[name]
    is_right = float(time) == min(entry.censored.values()) and not ends_at_target(answer, entry)
    return is_right and is_missing_runner_up(answer, entry, share, limit)


@sentence(r"NAME ends at SCORE, but does not sustain the target for (\d) consecutive evaluationsSHARE")
def _(answer, name, score, sustain, share, limit):
    entry = answer.entries[name]
    is_right = is_final(answer, score, entry) and int(sustain) == answer.experiment.sustain
    return is_right and ends_at_target(answer, entry) and is_missing_runner_up(answer, entry, share, limit)


def do_all_miss(answer: Answer, sustain: str | None, shortest: str | None, longest: str, limit: str | None) -> bool:
    """Check the common part of the sentences about a missed target. It names `sustain` if a final score meets it."""
    is_unsustained = any(ends_at_target(answer, entry) for entry in answer.ranked)
    stopped = [entry for entry in answer.ranked if entry.is_stopped]
    return (
        math.isinf(answer.first.time)
        and int(sustain or 0) == answer.experiment.sustain * is_unsustained
        and float(longest) == max(entry.limit for entry in answer.ranked)
        and bool(limit) == bool(stopped)
        and all(float(shortest or longest) <= entry.limit for entry in stopped)
    )


@sentence(r"No algorithm reaches GOALSUSTAIN within LIMIT")
def _(answer, *groups):
    return do_all_miss(answer, *groups) and not any(entry.num_reached for entry in answer.ranked)


@sentence(r"No algorithm reaches GOALSUSTAIN within LIMIT in most seeds, only NAMES")
def _(answer, *groups):
    counts = [(entry.label, entry.num_reached, len(entry.times)) for entry in answer.ranked if entry.num_reached]
    stated = re.findall(r"(\w+) in (\d+) of (\d+) seeds", groups[-1])
    return do_all_miss(answer, *groups[:-1]) and stated == [tuple(map(str, items)) for items in counts]


@sentence(r"NAME does not reach GOALSUSTAIN within LIMIT; it (?:ends at )?SCORE")
def _(answer, name, *groups):
    is_alone = answer.ranked == [answer.entries[name]]
    return is_alone and do_all_miss(answer, *groups[:-1]) and is_final(answer, groups[-1], answer.first)


@sentence(r"NAME (comes closest, with |ends at |)SCORE")
def _(answer, name, verb, score):
    entry = answer.entries[name]
    is_best = entry.final == max(other.final for other in answer.ranked)
    return is_best and is_final(answer, score, entry) and (verb == "ends at ") == (entry.final >= TARGET)


@sentence(r"No winner: NAME reaches GOAL in TIME, but horizon.rounds stopped NAMES")
def _(answer, name, time, names):
    is_first = answer.entries[name] is answer.first and is_rounded(time, answer.first.time)
    return is_first and answer.verdict == "undecided" and find_entries(answer, names) == answer.stopped


@sentence(r"The evaluation interval, TIME, is too long to tell (.+) apart")
def _(answer, time, names):
    entries = answer.winners if names == "them" else find_entries(answer, names)
    return float(time) == answer.interval and entries == answer.unresolved[:5]


@sentence(r"They differ by at most (\d+)% \((sequential test|95% confidence), SEEDS\)")
def _(answer, margin, test, seeds):
    is_right = int(margin) == 100 * answer.margin and (test == "sequential test") == bool(answer.experiment.rule)
    are_close = all(answer.are_close(answer.first, entry) for entry in answer.winners[1:])
    return is_right and are_close and int(seeds) == len(answer.first.times)


# The final score


@sentence(r"After 120 s, NAME has BEST, SCORE")
def _(answer, name, best, score):
    entry = answer.entries[name]
    is_best = entry.final == max(other.final for other in answer.contenders) and answer.winners == [entry]
    return is_best and is_final(answer, score, entry) and (best == "lowest loss") == answer.experiment.is_loss


@sentence(r"After 120 s, the (?:accuracy|loss) of NAME is SCORE")
def _(answer, name, score):
    return answer.ranked == [answer.entries[name]] and is_final(answer, score, answer.first)


@sentence(r"NAME has SCORE, so the lead is ([\d.]+)( points)?")
def _(answer, name, score, lead, points):
    entry = answer.entries[name]
    is_lead = is_rounded(lead + "%" * bool(points), answer.first.final - entry.final)
    return entry is answer.contenders[1] and is_final(answer, score, entry) and is_lead


@sentence(r"NAME follows with SCORE")
@sentence(r"The best algorithm, NAME, has SCORE")
def _(answer, name, score):
    return answer.entries[name] is get_runner_up(answer) and is_final(answer, score, answer.entries[name])


@sentence(r"After 120 s, NAME \((?:loss )?SCORE\) is the only algorithm that never diverged")
def _(answer, name, score):
    sound = [entry.label for entry in answer.ranked if not entry.diverged]
    return sound == [name] and is_final(answer, score, answer.first)


@sentence(r"NAME comes last, because it diverged(?: in (\d+) of (\d+) seeds)?")
@sentence(r"After 120 s, NAME has no reliable score, because it diverged(?: in (\d+) of (\d+) seeds)?")
def _(answer, name, count, total):
    entry = answer.entries[name]
    return entry is answer.ranked[-1] and (int(count or 1), int(total or 1)) == (len(entry.diverged), len(entry.times))


@sentence(r"NAMES come last, because they diverged( in at least one seed)?")
def _(answer, names, in_some):
    entries = find_entries(answer, names)
    always = all(len(entry.diverged) == len(entry.times) for entry in entries)
    return entries == answer.ranked[len(answer.contenders) :] and always != bool(in_some)


@sentence(r"Every algorithm diverged in at least one seed, so this order is unreliable")
def _(answer):
    return all(entry.diverged for entry in answer.ranked)


# The certainty of a lead


@sentence(r"The lead is statistically significant(?: \(sequential test, SEEDS\))?")
def _(answer, seeds):
    is_test = int(seeds or 0) == len(answer.first.times) * bool(answer.experiment.rule)
    return is_test and answer.verdict == "significant lead"


def is_doubted(answer: Answer, names: str | None) -> bool:
    """A doubt concerns the runner-up, whose lead the previous sentence gives, unless it names other rivals."""
    doubted = list_doubted(answer)
    if names is None:
        return answer.contenders[1] in doubted
    return answer.contenders[1] not in doubted and find_entries(answer, names) == doubted[:2]


@sentence(r"That lead is significant")
def _(answer):
    return answer.judge_pair(answer.contenders[1]) == "significant lead"


@sentence(r"LEAD is uncertain")
def _(answer, names):
    return is_doubted(answer, names)


@sentence(r"LEAD is uncertain after SEEDS(, the maximum)?")
def _(answer, names, seeds, maximum):
    is_right = int(seeds) == len(answer.first.times) and bool(maximum) == (
        int(seeds) >= answer.experiment.rule.max_seeds
    )
    return is_right and is_doubted(answer, names)


@sentence(r"LEAD is uncertain, because NAME has only SEEDS")
def _(answer, names, name, seeds):
    return is_doubted(answer, names) and len(answer.entries[name].times) == read_count(seeds) < 3


@sentence(r"LEAD holds in (?:all )?SEEDS, which are too few to be certain")
def _(answer, names, seeds):
    first = answer.first
    for other in list_doubted(answer):
        for seed in first.times.keys() & other.times.keys():
            if (first.times[seed], -first.finals[seed]) >= (other.times[seed], -other.finals[seed]):
                return False
    return is_doubted(answer, names) and read_count(seeds) == len(first.times)


@sentence(r"With one seed, the lead is uncertain")
def _(answer):
    if answer.experiment.has_pending:
        return False
    return answer.verdict == "uncertain lead" and any(len(entry.times) == 1 for entry in answer.contenders[:2])


@sentence(r"The lead is uncertain until asgd can be compared")
def _(answer):
    return answer.experiment.has_pending and len(answer.ranked) > 1


@sentence(r"asgd cannot be compared yet")
def _(answer):
    return answer.experiment.has_pending


@sentence(r"The results (?:of NAMES )?are identical")
def _(answer, names):
    first, *others = find_entries(answer, names) if names else answer.ranked
    return bool(others) and all(other.runs == first.runs for other in others)


# The control and the reference


@sentence(r"Reaching GOAL needs NEED: the control takes TIME")
def _(answer, need, time):
    return answer.verdict == NEEDS[need] and is_rounded(time, answer.control.time)


@sentence(r"After 120 s, BEST needs NEED: the control has SCORE")
def _(answer, best, need, score):
    is_right = is_final(answer, score, answer.control) and (best == "lowest loss") == answer.experiment.is_loss
    return is_right and answer.verdict == NEEDS[need]


@sentence(r"The best algorithm, NAME, takes TIME")
def _(answer, name, time):
    return answer.entries[name] is answer.first and is_rounded(time, answer.first.time)


@sentence(r"With one seed, this order is uncertain")
def _(answer):
    return answer.control_wins and len(answer.control.times) == 1


@sentence(r"To compare algorithms, use a harder target")
def _(answer):
    return answer.control_wins and math.isfinite(answer.first.time)


@sentence(r"The control \(local\) reaches GOAL in TIME without communicating")
def _(answer, time):
    return is_rounded(time, answer.control.time) and is_rounded(time, answer.control.own_time)


@sentence(r"The control \(local\) reaches GOAL in TIME if .* once \(on their own, they (?:take TIME|had not .*)\)")
def _(answer, time, own_time):
    control = answer.control
    is_own = is_rounded(own_time, control.own_time) if own_time else math.isinf(control.own_time)
    return is_own and is_rounded(time, control.time)


@sentence(r"No algorithm is clearly faster than the control, so (one final average|the target shows no benefit) .*")
def _(answer, conclusion):
    needs_average = answer.control.own_time > answer.control.time
    is_beaten = any(answer.is_ahead(entry, answer.control) for entry in answer.ranked)
    return not is_beaten and needs_average == (conclusion == "one final average")


@sentence(r"No algorithm is clearly better than the control \(SCORE\), so (one final average|the final scores) .*")
def _(answer, score, conclusion):
    needs_average = answer.experiment.own_gap > 0
    is_beaten = any(answer.is_ahead(entry, answer.control) for entry in answer.ranked)
    is_right = is_final(answer, score, answer.control) and needs_average == (conclusion == "one final average")
    return not is_beaten and is_right


@sentence(r"With the data pooled, centralised takes TIME( \(some seeds miss the target\))?")
def _(answer, time, misses):
    entry = answer.entries[REFERENCE]
    return is_rounded(time, entry.time) and bool(misses) == bool(entry.censored)


@sentence(r"With the data pooled, centralised ends at SCORE(?: \((.*)\))?")
def _(answer, score, remark):
    entry = answer.entries[REFERENCE]
    is_right = bool(remark) == answer.experiment.has_target and math.isinf(entry.time)
    return is_right and is_final(answer, score, entry) and ("sustained" in str(remark)) == ends_at_target(answer, entry)


@sentence(r"With the data pooled, centralised diverges( in some seeds)?")
def _(answer, in_some):
    entry = answer.entries[REFERENCE]
    return bool(entry.diverged) and bool(in_some) == (len(entry.diverged) < len(entry.times))
