"""What each family reaches on a table, beside the same kind of model in scikit-learn with its default values.

    pip install pandas scikit-learn
    python3 benches/peers/tables.py target/release/wallaby houses.csv median_house_value

Both get the same four fifths of the rows, and are scored on the others, which no search sees.
"""

import argparse
import json
import os
import pathlib
import subprocess
import tempfile
import warnings

import pandas
from sklearn.compose import TransformedTargetRegressor, make_column_selector, make_column_transformer
from sklearn.ensemble import HistGradientBoostingClassifier, HistGradientBoostingRegressor
from sklearn.impute import SimpleImputer
from sklearn.linear_model import LinearRegression, LogisticRegression
from sklearn.metrics import accuracy_score, root_mean_squared_error
from sklearn.neural_network import MLPClassifier, MLPRegressor
from sklearn.pipeline import make_pipeline
from sklearn.preprocessing import OneHotEncoder, StandardScaler


def with_scikit_learn(learn, held, target, is_values):
    """The score of each kind of model."""
    models = {
        "linear": LinearRegression() if is_values else LogisticRegression(max_iter=1000),
        "mlp": MLPRegressor() if is_values else MLPClassifier(),
        "trees": HistGradientBoostingRegressor() if is_values else HistGradientBoostingClassifier(),
    }
    score = root_mean_squared_error if is_values else accuracy_score
    found = {}
    for family, model in models.items():
        words = make_pipeline(
            SimpleImputer(strategy="constant", fill_value="?"),
            OneHotEncoder(handle_unknown="ignore", min_frequency=10, sparse_output=False),
        )
        numbers = make_pipeline(SimpleImputer(), StandardScaler())
        inputs = make_column_transformer(
            (numbers, make_column_selector(dtype_include="number")),
            (words, make_column_selector(dtype_exclude="number")),
        )
        if is_values:
            model = TransformedTargetRegressor(model, transformer=StandardScaler())
        whole = make_pipeline(inputs, model).fit(learn.drop(columns=target), learn[target])
        found[family] = score(held[target], whole.predict(held.drop(columns=target)))
    return found


def with_wallaby(arguments, folder, family, is_values):
    """The test score of the best trial."""
    study = {
        "data": {"path": "learn.csv", "test": "held.csv", "target": arguments.target},
        "model": {"family": family},
        "objective": {"metric": "rmse" if is_values else "accuracy"},
        "budget": {"trials": arguments.trials, "epochs": arguments.epochs},
    }
    (folder / f"{family}.json").write_text(json.dumps(study))
    command = [os.path.abspath(arguments.wallaby), "run", f"{family}.json", "--run", family, "--quiet"]
    subprocess.run(command, cwd=folder, check=True, stdout=subprocess.DEVNULL)
    best = json.loads((folder / family / "best" / "config.json").read_text())
    return best["test"][study["objective"]["metric"]]


def main():
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("wallaby", help="the program")
    parser.add_argument("table", help="a CSV file")
    parser.add_argument("target", help="the column to be learnt")
    parser.add_argument("--trials", type=int, default=10)
    parser.add_argument("--epochs", type=int, default=10)
    arguments = parser.parse_args()
    warnings.simplefilter("ignore")
    table = pandas.read_csv(arguments.table, skipinitialspace=True).dropna(subset=[arguments.target])
    table = table.sample(frac=1, random_state=0)
    held, learn = table[: len(table) // 5], table[len(table) // 5 :]
    is_values = table[arguments.target].dtype.kind in "if" and table[arguments.target].nunique() > 100
    scores = with_scikit_learn(learn, held, arguments.target, is_values)
    print(f"{'':<10}{'Wallaby':>14}{'scikit-learn':>14}")
    with tempfile.TemporaryDirectory() as folder:
        learn.to_csv(f"{folder}/learn.csv", index=False)
        held.to_csv(f"{folder}/held.csv", index=False)
        for family, other in scores.items():
            ours = with_wallaby(arguments, pathlib.Path(folder), family, is_values)
            print(f"{family:<10}{ours:>14.4f}{other:>14.4f}", flush=True)


if __name__ == "__main__":
    main()
