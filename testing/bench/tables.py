"""Formats measurements as Markdown tables, and replaces the generated parts of a page."""

import re
from collections.abc import Callable

from harness.results import Measurement

GENERATED = re.compile(r"(<!-- generated: (\S+) -->\n).*?(<!-- end -->)", re.DOTALL)


def number(value: float) -> str:
    return f"{value:,.0f}" if value >= 100 else f"{value:.3g}"


def duration(microseconds: float | None) -> str:
    if microseconds is None:
        return ""
    scale, unit = (1e6, "s") if microseconds >= 1e6 else (1e3, "ms") if microseconds >= 1e3 else (1, "us")
    return f"{number(microseconds / scale)} {unit}"


def quantity(found: Measurement) -> str:
    return f"{number(found['value'])} {found['unit']}"


def cpu(found: Measurement) -> str:
    if found.get("cpu_s_per_gb") is not None:
        return f"{found['cpu_s_per_gb']:.2f} s/GB"
    return f"{number(found['cpu_us_per_op'])} us/op" if found.get("cpu_us_per_op") is not None else ""


def share(found: Measurement) -> str:
    if found.get("limit") is None:
        return ""
    return f"{found['value'] / found['limit'] * 100:.0f} % of `{found['limit_metric']}`, {number(found['limit'])} {found['unit']}"


COLUMNS: dict[str, Callable[[Measurement], str]] = {
    "metric": lambda found: f"`{found['metric']}`",
    "case": lambda found: found.get("case", ""),
    "value": quantity,
    "range": lambda found: f"{number(found['min'])} .. {number(found['max'])}" if found["runs"] > 1 else "",
    "limit of the same run": share,
    "p50": lambda found: duration(found.get("p50_us")),
    "p99": lambda found: duration(found.get("p99_us")),
    "CPU": cpu,
    "commits": lambda found: number(found["commits_per_op"]) if "commits_per_op" in found else "",
}


def table(heading: list[str], rows: list[list[str]]) -> str:
    """Columns that are empty in all rows are left out."""
    if not rows:
        return "Not measured.\n"
    used = [at for at in range(len(heading)) if any(row[at] for row in rows)]
    heading_line, *lines = ("| " + " | ".join(row[at] for at in used) + " |\n" for row in [heading, *rows])
    return heading_line + "|---" * len(used) + "|\n" + "".join(lines)


def measurements(results: list[Measurement]) -> str:
    """A row for each measurement. A limit that is shown beside another measurement gets no row."""
    beside = {found.get("limit_metric") for found in results}
    return table(list(COLUMNS), [[cell(found) for cell in COLUMNS.values()] for found in results if found["metric"] not in beside])


def comparison(results: list[Measurement], cell: Callable[[Measurement], str] = lambda found: number(found["value"])) -> str:
    """A row for each metric and case, and a column for each value of the field `column`."""
    columns = list(dict.fromkeys(found["column"] for found in results))
    values = {(found["metric"], found.get("case", ""), found["column"]): cell(found) for found in results}
    units = {(found["metric"], found.get("case", "")): found["unit"] for found in results}
    rows = [[f"`{metric}`", case, unit, *(values.get((metric, case, column), "") for column in columns)] for (metric, case), unit in units.items()]
    return table(["metric", "case", "unit", *columns], rows)


def ratios(results: list[Measurement]) -> str:
    """A comparison whose column `ratio` comes last, as a percentage with its range."""

    def cell(found: Measurement) -> str:
        if found["column"] != "ratio":
            return quantity(found)
        spread = f" ({found['min'] * 100:.0f} .. {found['max'] * 100:.0f})" if found["runs"] > 1 else ""
        return f"{found['value'] * 100:.0f} %{spread}"

    ordered = sorted(results, key=lambda found: found["column"] == "ratio")
    return comparison([found | {"unit": "", "text": cell(found)} for found in ordered], lambda found: found["text"])


def cpu_by_role(results: list[Measurement]) -> str:
    """A comparison of the field `cpu_us_by_role`."""
    costs = [found | {"unit": "us/MiB" if found["unit"] == "MiB/s" else "us/op"} for found in results if "cpu_us_by_role" in found]
    return comparison(costs, lambda found: ", ".join(f"{role} {time:,.0f}" for role, time in found["cpu_us_by_role"].items()))


def headline(results: dict[str, list[Measurement]]) -> str:
    """The figures of the README."""

    def figure(suite: str, metric: str) -> str:
        return next((quantity(found) for found in results[suite] if found["metric"] == metric), "")

    rows = [
        ["sequential read", figure("large-files", "read.sequential"), figure("tls", "read.sequential")],
        ["sequential write, synced", figure("large-files", "write.close"), figure("tls", "write.close")],
        ["file creates", figure("meta", "meta.create"), figure("keys", "meta.create")],
        ["stats", figure("meta", "meta.stat"), figure("keys", "meta.stat")],
        ["S3 PUT of 4 KiB objects, which are stored inline", figure("s3", "s3.small_put"), figure("keys", "s3.small_put")],
        ["S3 GET of the same", figure("s3", "s3.small_get"), figure("keys", "s3.small_get")],
        ["pause when the leading namenode is killed", figure("failover", "meta.failover"), figure("keys", "meta.failover")],
    ]
    return table(["median", "without TLS", "with TLS"], rows)


def fill(page: str, parts: dict[str, str]) -> str:
    """Replaces the text between each `<!-- generated: NAME -->` and `<!-- end -->`."""
    return GENERATED.sub(lambda match: match[1] + parts[match[2]] + match[3], page)
