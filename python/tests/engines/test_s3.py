"""S3 requests against SeaweedFS, which checks signatures."""

import json
import signal
import subprocess

import boto3
import botocore.exceptions
import test_spot
import test_visits
from engines import Engine

from wallaby.process import program

URL = "http://127.0.0.1:8333"
STUDY = 'data = { path = "s3://sets/a b+ü/table.csv", target = "label" }'
SHARDS = 'data = { format = "files", path = "s3://sets/a b+ü/*.csv" }\nmodel.class = "model.py:Model"'


class Store(Engine):
    def setUp(self):
        super().setUp()
        keys = {"accessKey": "reader", "secretKey": "secret"}
        users = {"identities": [{"name": "own", "credentials": [keys], "actions": ["Admin"]}]}
        (self.root / "store").mkdir()
        flags = [f"-dir={self.root}/store", f"-s3.config={self.write('users.json', json.dumps(users))}"]
        self.start("weed", "server", "-ip=127.0.0.1", "-s3", "-master.volumeSizeLimitMB=8", *flags, name="weed")
        self.store = boto3.client("s3", "us-east-1", None, True, None, URL, *keys.values())
        self.wait_for(self.upload)
        config = f"[profile own]\nservices = local\n[services local]\ns3 =\n  endpoint_url = {URL}\n"
        credentials = "[own]\naws_access_key_id = reader\naws_secret_access_key = secret\n"
        self.environment.update(AWS_PROFILE="own", AWS_CONFIG_FILE=str(self.write("config", config)))
        self.environment.update(AWS_SHARED_CREDENTIALS_FILE=str(self.write("credentials", credentials)))
        self.write("study.toml", STUDY)

    def upload(self):
        try:
            if not self.store.list_buckets()["Buckets"]:
                self.store.create_bucket(Bucket="sets")
            for name in ("table", "other"):
                body = (self.project / "table.csv").read_bytes() + (name == "other") * b"0,1,down\n"
                self.store.put_object(Bucket="sets", Key=f"a b+ü/{name}.csv", Body=body)
        except (botocore.exceptions.BotoCoreError, botocore.exceptions.ClientError):
            return False
        return True


class Mirror(Store, test_spot.Spot):
    def test_a_run_continues_from_a_bucket(self):
        self.use("s3://sets/a b+ü/runs")
        run = self.halted()
        self.wait_for(lambda: any("/objects/" in it["Key"] for it in self.objects()))
        self.assertIn("is writing to it", self.refusal(*test_spot.RUN, "--dir", "elsewhere"))
        self.lose_disk(run)
        self.wallaby(*test_spot.RUN)
        self.check("0 25")
        self.assertLess(sum(it["Size"] for it in self.objects()), 1_100_000)
        self.environment.update(AWS_ACCESS_KEY_ID="reader", AWS_SECRET_ACCESS_KEY="wrong")
        self.assertIn("SignatureDoesNotMatch", self.refusal(*test_spot.RUN))

    def test_a_cluster_continues_from_a_bucket(self):
        self.use("s3://sets/cluster")
        self.submit(3, "--mirror", self.mirror)
        self.replace_all(signal.SIGTERM)
        self.check("0 25", "study")

    def test_a_bucket_with_versioning_gets_a_warning(self):
        self.use("s3://sets/runs")
        (self.notes / "go").touch()
        self.assertNotIn("versioning", self.call(*test_spot.RUN).stderr)
        self.store.put_bucket_versioning(Bucket="sets", VersioningConfiguration={"Status": "Enabled"})
        self.assertIn("its bucket has versioning", self.call(*test_spot.RUN, "--new").stderr)

    def objects(self):
        return self.store.list_objects_v2(Bucket="sets", Prefix="a b+ü/runs/").get("Contents", [])


class S3(Store):
    def test_signed_reads_and_listings_and_the_causes_of_failures(self):
        self.assertIn("SignatureDoesNotMatch", self.with_keys("reader", "wrong"))
        late = ["faketime", "-f", "-5m", program(), "check", "study.toml", "--json"]
        checked = subprocess.check_output(late, cwd=self.project, env=self.environment)
        self.assertEqual(sum(json.loads(checked)["rows"]), 10_000)
        self.store.put_object(Bucket="sets", Key="a b+ü/table.csv", Body="a,label\n" + "1,up\n2,down\n" * 50)
        self.assertEqual(sum(self.json("check", "study.toml")["rows"]), 100)
        self.write("model.py", "class Model: ...")
        self.assertIn("1 training shard", self.wallaby("check", self.write("shards.toml", SHARDS)))
        self.environment.update(AWS_PROFILE="onw", XDG_CACHE_HOME=f"{self.root}/empty")
        self.assertIn('AWS_PROFILE is "onw"', self.refusal("check", "study.toml"))

    def test_a_trial_trains_on_shards_through_the_cache(self):
        self.write("model.py", test_visits.CLASS)
        study = self.write("shards.toml", f"{SHARDS}\nsearch.space.x = [1]\nbudget.epochs = 2")
        self.wallaby("run", study, "--run", "r", "--set=objective.epoch=last")
        self.assertEqual(self.json("best", "r")["metrics"], {"loss": 2})
        self.assertEqual(len(list(self.root.glob("cache/wallaby/shards/*.*"))), 2)

    def with_keys(self, *keys):
        variables = {**self.environment, **dict(zip(("AWS_ACCESS_KEY_ID", "AWS_SECRET_ACCESS_KEY"), keys))}
        command = [program(), "check", "study.toml"]
        return subprocess.run(command, cwd=self.project, env=variables, capture_output=True, text=True).stderr
