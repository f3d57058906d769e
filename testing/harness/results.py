"""The result format of the benchmark scripts: one JSON object per line, with the fields of `ashlar bench --json`."""

import json
import statistics
from typing import Any

Measurement = dict[str, Any]


def report(metric: str, unit: str, samples: list[float], **fields: object) -> Measurement:
    """Prints and returns the median and the range of the samples."""
    summary = {"value": statistics.median(samples), "min": min(samples), "max": max(samples), "runs": len(samples)}
    measurement = {"metric": metric, "unit": unit, **summary, **fields}
    print(json.dumps(measurement), flush=True)
    return measurement


def parse(output: str) -> list[Measurement]:
    return [json.loads(line) for line in output.splitlines()]
