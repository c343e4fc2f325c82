"""Cerebro's Rossmann example on synthetic sales: embedded categorical columns, and the last weeks held out."""

from typing import Any

import keras
from pyspark.sql import SparkSession

import wallaby


class Net(wallaby.KerasModel):
    def build(self, config: dict[str, Any], data: dict[str, Any]) -> None:
        numbers = keras.Input((len(data["numbers"]),), name="numbers")
        categories = keras.Input((len(data["categories"]),), dtype="int32", name="categories")
        embedded = [
            keras.layers.Embedding(levels, config["embedding"])(categories[:, at])
            for at, levels in enumerate(data["categories"])
        ]
        x = keras.layers.Concatenate()([*embedded, numbers])
        for _ in range(config["layers"]):
            x = keras.layers.Dense(128, "relu", kernel_regularizer=keras.regularizers.L2(5e-5))(x)
        x = keras.layers.Dropout(0.2)(keras.layers.BatchNormalization(momentum=0.9)(x))
        self.model = keras.Model([numbers, categories], keras.layers.Dense(1)(x))
        self.model.compile(keras.optimizers.Adam(config["rate"]), "mae")


if __name__ == "__main__":
    spark = SparkSession.builder.getOrCreate()
    days = spark.range(0, 60 * 200, 1, 4).selectExpr("id % 60 as store", "id div 60 as day", "randn(0) as noise")
    sales = days.selectExpr(
        "concat('store ', store) as store",
        "concat('weekday ', day % 7) as weekday",
        "concat('type ', store % 4) as store_type",
        "(day + store) % 3 = 0 as promotion",
        "store * 37 % 100 * 50.0d as competition_distance",
        "day >= 170 as is_validation",
        "8 + sin(store) / 2 + cos(day % 7) / 4 + if((day + store) % 3 = 0, 0.3, 0) + noise / 20 as log_sales",
    )
    space = {
        "rate": dict(low=1e-3, high=1e-2, scale="log"),
        "embedding": [4, 10],
        "layers": [1, 2],
        "batch_size": 100,
    }
    search: dict[str, Any] = {
        "metric": "mae",
        "trials": 3,
        "epochs": 2,
        "settings": {"data.split": "is_validation"},
    }
    with wallaby.spark.cluster(spark) as cluster:
        study = wallaby.run(Net, data=sales, target="log_sales", space=space, cluster=cluster, **search)
    print(study.best)
    study.best.predict(sales.where("is_validation")).selectExpr("store", "exp(prediction) as sales").show(5)
