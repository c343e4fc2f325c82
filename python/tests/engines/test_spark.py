"""`wallaby.spark` on PySpark's `local-cluster` mode, with three executors."""

import os
import signal
import sys

import pyspark
from engines import Engine, processes
from launched import Launched


class Spark(Launched, Engine):
    engine, python = "spark", sys.executable
    prelude = """
        import wallaby
        from pyspark.sql import SparkSession

        builder = SparkSession.builder
    """
    cluster = "wallaby.spark.cluster(builder.getOrCreate(), nodes=3)"
    too_large = "wallaby.spark.cluster(builder.getOrCreate(), nodes=4, timeout=25)"
    bare = 'wallaby.spark.cluster(builder.config("spark.executorEnv.PYTHONPATH", "HIDDEN").getOrCreate())'
    table = 'builder.getOrCreate().read.csv("table.csv", header=True).repartition(5, "a")'
    # It would wait forever for a slot if the nodes kept theirs.
    other_work = "assert builder.getOrCreate().sparkContext.range(9, numSlices=9).count() == 9"
    checks = """
scored = study.best.predict(table).toPandas()
alone = study.best.predict(scored[["a", "b"]])
assert len(scored) == 10_000 and (scored["prediction"] == scored["label"]).mean() > 0.95
assert (scored["prediction"] == alone["class"]).all()
assert (scored["probability_up"] - alone["probability_up"]).abs().max() < 1e-6
"""

    def setUp(self):
        super().setUp()
        self.bare = self.bare.replace(
            "HIDDEN", str(self.write("hidden/wallaby.py", "raise ImportError('none')\n").parent)
        )
        arguments = (
            "--master local-cluster[3,1,1024] --conf spark.ui.enabled=false --conf spark.default.parallelism=3"
        )
        # The workers keep their logs in Spark's home.
        home = self.root / "spark"
        home.mkdir()
        for name in ("bin", "jars", "python"):
            (home / name).symlink_to(os.path.join(pyspark.__path__[0], name))
        self.environment.update(
            PYSPARK_SUBMIT_ARGS=f"{arguments} pyspark-shell", PYSPARK_PYTHON=sys.executable, PAUSE="0.7"
        )
        self.environment.update(SPARK_HOME=str(home), SPARK_LOCAL_DIRS=f"{self.root}/tmp")

    def test_scoring_local_times_from_to_pandas_warns(self):
        script = self.script("""
import warnings, wallaby
from pyspark.sql import SparkSession

spark = SparkSession.builder.master("local[1]").config("spark.sql.session.timeZone", "UTC").getOrCreate()
table = spark.range(480).selectExpr("timestamp_seconds(id * 3600) as at", "id % 24 * 1.5d as y")
table.write.parquet("times.parquet")
best = wallaby.run("mlp", data="times.parquet", target="y", trials=2, epochs=3).best
expected = best.predict("times.parquet")

def scored(zone):
    spark.conf.set("spark.sql.session.timeZone", zone)
    rows = table.toPandas()
    with warnings.catch_warnings(record=True) as caught:
        warnings.simplefilter("always")
        return best.predict(rows).equals(expected), any("column 'at'" in str(it.message) for it in caught)

assert scored("UTC") == (True, False)
assert scored("Asia/Tokyo") == (False, True)
""")
        self.assertEqual(0, script.wait(120), [it.read_text() for it in self.root.glob("*.log")])

    def test_missing_vectors_dotted_names_and_vectors_in_pandas(self):
        script = self.script("""
import wallaby
from pyspark.ml.linalg import Vectors
from pyspark.sql import SparkSession

spark = SparkSession.builder.master("local[2]").getOrCreate()
vector = lambda at: None if at % 50 == 7 else Vectors.dense(at % 9, at % 4)
rows = [(vector(at), at % 5 / 2, at % 9 + at % 5 / 2) for at in range(400)]
table = spark.createDataFrame(rows, ["v", "a.b", "y"])
with wallaby.spark.cluster(spark, 1) as cluster:
    best = wallaby.run("linear", data=table, target="y", trials=4, epochs=5, cluster=cluster).best
scored = best.predict(table).toPandas()
assert list(scored) == ["v", "a.b", "y", "prediction"] and scored["v"].isna().sum() == 8
assert scored["prediction"].corr(scored["y"]) > 0.9
assert (best.predict(scored[["v", "a.b"]])["value"] - scored["prediction"]).abs().max() < 1e-5
""")
        self.assertEqual(0, script.wait(240), [it.read_text() for it in self.root.glob("*.log")])

    def test_cerebros_minimal_example(self):
        self.assertGreater(self.run_cerebro_example("minimal")["objective"], 0.8)

    def test_cerebros_rossmann_example(self):
        self.assertLess(self.run_cerebro_example("rossmann")["objective"], 0.2)

    def test_gpus_limit_the_default_number_of_nodes(self):
        gpus = self.write("gpus.sh", """#!/bin/sh\necho '{"name": "gpu", "addresses": ["0", "1"]}'\n""")
        gpus.chmod(0o755)
        settings = [f"spark.{it}.resource.gpu.amount=1" for it in ("worker", "executor", "task")]
        flags = "".join(f" --conf {it}" for it in [*settings, f"spark.worker.resource.gpu.discoveryScript={gpus}"])
        script = """
import wallaby
from pyspark.sql import SparkSession

with wallaby.spark.cluster(SparkSession.builder.getOrCreate()) as cluster:
    print("nodes:", cluster.nodes)
"""
        arguments = f"--master local-cluster[1,4,1024] --conf spark.ui.enabled=false{flags} pyspark-shell"
        self.assertIn("nodes: 1", self.finish(self.script(script, PYSPARK_SUBMIT_ARGS=arguments)))

    def kill_a_worker(self):
        own = (it for it in processes() if f"MARK={self.root}\0" in it[2])
        os.kill(
            next(pid for pid, words, _ in own if any("CoarseGrainedExecutorBackend" in it for it in words)),
            signal.SIGKILL,
        )
