"""The tutorials and guides run as they are written, and stay short."""

import re

import pytest
from manual import ROOT, follow

OUTCOMES = {
    "tutorials/script.md": r"accuracy = 0\.\d+ <- epoch 1 .* pruned after epoch .*trained as much as",
    "tutorials/notebook.md": r"'gamma': \S+ 0\.9.*probability_9",
    "tutorials/table.md": "customer,class,probability_no,probability_yes C2000,no",
    "tutorials/cluster.md": " identical ",
    "guides/checkpoints.md": "the resumed run has the same results(.* completed){2}",
    "guides/cluster.md": "rank trial loss .* completed .*sweep in runs/sweep",
    "guides/gpus.md": "GPU [23]",
    "guides/metrics.md": r"(val loss = \S+ <- epoch 3.*){2}",
    "guides/optuna.md": r"runs/parabola-1.*\{'x': ",
    "guides/pruning.md": "completed.*stopped",
    "guides/results.md": r"trials\.parquet",
    "guides/resume.md": "14 trials, best",
    "guides/seeds.md": r"mean: \S+ 95 %: \[",
    "guides/warm-start.md": r"0\.156\d* 0\.039",
    "guides/shards.md": r"(completed.*){3}Sequential\(",
}
# These need a platform or a download: see frameworks/test_pretrained.py, engines/ and machines/test_compose.py.
IN_THE_FULL_CHECK = [f"guides/{name}.md" for name in ["spot", "compose", "kubernetes", "slurm", "ray", "spark"]]


@pytest.mark.parametrize("page", OUTCOMES)
def test_following(page, tmp_path):
    output = follow(page, tmp_path, CUDA_VISIBLE_DEVICES="2,3" if "gpus" in page else "")
    assert re.search(OUTCOMES[page], output)


def test_each_page_is_tested_and_short():
    pages = {page: (ROOT / "docs" / page).read_text() for page in [*OUTCOMES, *IN_THE_FULL_CHECK]}
    files = [*ROOT.glob("docs/tutorials/*"), *ROOT.glob("docs/guides/*")]
    assert {f"{file.parent.name}/{file.name}" for file in files} == set(pages)
    assert sum(len(text.split()) for text in pages.values()) <= 12_000
    for page, text in pages.items():
        if page.startswith("guides/"):
            assert text.splitlines()[4].startswith("```"), f"{page} must open with an example"
            assert text.count("\n") <= 90 and len(text.split()) <= 550, f"{page} must fit two screens"
