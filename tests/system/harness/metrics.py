"""What GET /metrics says, by a strict parser of Prometheus' text format. Where promtool is installed
it has to agree."""

import collections
import contextlib
import re
import shutil
import subprocess

from .client import expect
from .wait import until

NAME = re.compile(r"insi_[a-z][a-z0-9_]*")
SAMPLE = re.compile(r"([a-z0-9_]+)(?:\{(.*)\})? (\S+)")
LABEL = re.compile(r'([a-z]+)="((?:[^"\\\n]|\\[\\"n])*)"(?:,|$)')
ESCAPE = re.compile(r"\\(.)")
TYPES = ("counter", "gauge", "histogram")


def labels_of(text):
    found = LABEL.findall(text or "")
    assert ",".join(f'{name}="{value}"' for name, value in found) == (text or ""), text
    return {name: ESCAPE.sub(lambda one: one[1].replace("n", "\n"), value) for name, value in found}


class Metrics:
    """families: {name: type}; samples: {name: [(labels, value)]}, with the names of histograms'
    lines (_bucket, _sum, _count)."""

    def __init__(self, text):
        self.families, self.samples = {}, collections.defaultdict(list)
        self.series, family = set(), None
        assert text.endswith("\n")
        for line in text.removesuffix("\n").split("\n"):  # labels may hold other line breaks
            if line.startswith("# HELP "):
                family, help_text = line.removeprefix("# HELP ").split(" ", 1)
                assert NAME.fullmatch(family) and family not in self.families, line
                assert help_text.endswith("."), line
            elif line.startswith("# TYPE "):
                name, kind = line.removeprefix("# TYPE ").split(" ")
                assert name == family and kind in TYPES, line
                assert name.endswith("_total") == (kind == "counter"), line
                self.families[name] = kind
            else:
                self.add(family, line)
        self.check_histograms()

    def add(self, family, line):
        match = SAMPLE.fullmatch(line)
        assert match, line
        name, labels, value = match[1], labels_of(match[2]), float(match[3])
        is_part = self.families[family] == "histogram" and name in (
            f"{family}_bucket",
            f"{family}_sum",
            f"{family}_count",
        )
        assert name == family or is_part, line
        series = (name, frozenset(labels.items()))
        assert series not in self.series, f"twice: {line}"
        self.series.add(series)
        self.samples[name].append((labels, value))

    def check_histograms(self):
        for name, kind in self.families.items():
            if kind != "histogram":
                continue
            rows = collections.defaultdict(list)
            for labels, value in self.samples[f"{name}_bucket"]:
                bound = float(labels["le"])
                rest = {key: text for key, text in labels.items() if key != "le"}
                rows[str(rest)].append((bound, value))
            for labels, count in self.samples[f"{name}_count"]:
                buckets = rows.pop(str(labels))
                assert buckets == sorted(buckets), (name, labels)
                assert [value for _, value in buckets] == sorted(value for _, value in buckets)
                assert buckets[-1] == (float("inf"), count), (name, labels)
            assert not rows, rows

    def get(self, name, **labels):
        """The sum of all lines that have these labels; 0 if there is none."""
        return sum(
            value
            for found, value in self.samples.get(f"insi_{name}", [])
            if labels.items() <= found.items()
        )


checked_shapes = set()  # promtool needs longer to start than a node


def read(client, base=""):
    text = expect(client.call("GET", "/metrics", base=base), 200).body.decode()
    shape = re.sub(r"(?m)^([^#].*) \d[\d.]*$", r"\1", text)  # without its plain numbers
    if shape not in checked_shapes and shutil.which("promtool"):
        verdict = subprocess.run(
            ["promtool", "check", "metrics"], input=text, text=True, capture_output=True, check=False
        )
        assert (verdict.returncode, verdict.stdout, verdict.stderr) == (0, "", ""), verdict
        checked_shapes.add(shape)
    return Metrics(text)


@contextlib.contextmanager
def growing_log(node):
    """Ends when the node has added an entry to its Raft log."""
    with contextlib.closing(node.root()) as root:
        before = read(root).get("log_batch_entries_sum")
        yield
        until(lambda: read(root).get("log_batch_entries_sum") > before, "an entry")
