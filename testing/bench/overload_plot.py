#!/usr/bin/env python3
"""overload_plot.py IMAGE: draws the output of overload.py, from standard input. `scripts/tools.sh plot` installs a Python with Matplotlib."""

import sys

from harness.results import parse
from matplotlib.figure import Figure


def main() -> None:
    points = [found for found in parse(sys.stdin.read()) if found["metric"] == "overload.throughput"]
    cases = list(dict.fromkeys(point["case"] for point in points))
    figure = Figure(figsize=(3 * len(cases), 5), layout="constrained")
    for case, (upper, lower) in zip(cases, figure.subplots(2, len(cases), sharex=True, squeeze=False).T, strict=True):
        curve = [point for point in points if point["case"] == case]
        clients = [point["clients"] for point in curve]
        upper.semilogx(clients, [point["value"] for point in curve], marker="o")
        upper.axhline(0.8 * max(point["value"] for point in curve), linestyle=":", color="gray", label="80 % of the best")
        upper.set(title=case, ylabel="requests/s", ylim=(0, None))
        for name in ("p99", "p50"):
            lower.loglog(clients, [point[f"{name}_us"] / 1000 for point in curve], marker="o", label=name)
        lower.set(xlabel="clients", ylabel="latency in ms")
        upper.legend(loc="lower right")
        lower.legend(loc="upper left")
    figure.savefig(sys.argv[1], dpi=90)


if __name__ == "__main__":
    main()
