"""A hop keeps all that training has changed in a `TorchModel`, or names what it loses."""

import collections
import hashlib
import multiprocessing
import os
import pathlib
import random
import types

import pytest

torch = pytest.importorskip("torch")

import idioms  # noqa: E402
from hops import DATA, Hops, unit_seed  # noqa: E402
from torch import nn  # noqa: E402

import wallaby  # noqa: E402
from wallaby._models import generators  # noqa: E402
from wallaby._state import buffers  # noqa: E402


class Base(wallaby.TorchModel):
    def build(self, config, data):
        body = nn.Sequential(nn.Linear(3, 6), nn.BatchNorm1d(6))
        self.net = nn.Sequential(collections.OrderedDict(body=body, drop=nn.Dropout(0.1), head=nn.Linear(6, 1)))
        self.optimizer = torch.optim.Adam(self.net.parameters(), config.get("rate", 0.01))

    def loader(self, rows, training):
        x = (torch.arange(36.0) + 36 * int(rows.paths[0])).sin().view(3, 4, 3)
        return [(it.clone(), it.sum(1)) for it in x]


class Generated(Base):
    def build(self, config, data):
        super().build(config, data)
        self.steps, self.every = 0, 1
        self.idioms = [getattr(idioms, name)(self) for name in config["idioms"]]

    def step(self, x, y, weights=None):
        self.steps += 1
        scale = sum(torch.as_tensor(it(x)).detach().float().sin() + 2 for it in self.idioms)
        loss = scale * self.loss(self.net(x), y)
        loss.backward()
        if self.steps % self.every == 0:
            self.optimizer.step()
            self.optimizer.zero_grad()
        return loss


def plain_loop(cls, config):
    generators.seed(5)
    model = cls()
    model.build(config, DATA)
    for epoch in (1, 2, 3):
        for shard in range(3):
            generators.seed(unit_seed(epoch, shard))
            for x, y in model.loader(wallaby.Shards([str(shard)]), True):
                model.step(x, y)
    return model


def assert_same_weights(one, other):
    torch.testing.assert_close(one.net.state_dict(), other.net.state_dict(), rtol=0, atol=0)


NAMES = [it.__name__ for it in idioms.ALL]
MIXES = [[name] for name in NAMES] + [random.Random(seed).sample(NAMES, 6) for seed in range(8)]


@pytest.mark.parametrize("names", MIXES, ids=lambda names: f"{names[0]}+{len(names) - 1}")
def test_a_hop_after_every_partition_equals_no_hop(tmp_path, names):
    config = {"idioms": names}
    hopped = Hops(Generated, tmp_path / "hopped", config).train()
    assert_same_weights(hopped.model(), plain_loop(Generated, config))
    # These also run in validation.
    changed = {"pruning": "self.net.body.1.weight", "forward_hook_and_spectral_norm": "head._forward_hooks"}
    changed["hooks_that_are_installed_late"] = "drop._forward_hooks"
    expected = [path for name, path in changed.items() if name in names]
    assert all(path in hopped.warnings for path in expected)
    assert {it[:18] for it in hopped.warnings.splitlines()} == {"validation changes" for _ in expected}
    stayed = Hops(Generated, tmp_path / "stayed", config, stays=True).train()
    assert stayed.metrics == hopped.metrics
    assert [a == b for a, b in zip(stayed.checkpoints, hopped.checkpoints)] == [True] * 9


class Unsavable(Base):
    def build(self, config, data):
        super().build(config, data)
        self.numbers, self.log = (it for it in range(99)), open(os.devnull, "w")

    def step(self, x, y, weights=None):
        print(next(self.numbers), file=self.log)
        self.net.scale = (it for it in x)
        return super().step(x, y)


def test_what_cannot_be_saved_is_named_unless_it_is_transient(tmp_path):
    hops = Hops(Unsavable, tmp_path, stays=True)
    hops.unit("train", 1, 0)
    assert [it.split()[0] for it in hops.warnings.splitlines()] == ["self.net.scale", "self.numbers"]
    assert "transient = ['net.scale']" in hops.warnings and not hops.loaded
    declared = type("Declared", (Unsavable,), {"transient": ["net.scale", "numbers"]})
    assert Hops(declared, tmp_path).train(1).warnings == ""


class Parametrized(Base):
    def end_epoch(self, epoch, metrics):
        nn.utils.parametrizations.spectral_norm(self.net.head)


def test_a_structure_that_cannot_be_saved_fails_by_name(tmp_path):
    with pytest.raises(TypeError, match=r"the structure of self\.net\.head"):
        Hops(Parametrized, tmp_path).train()


class OwnCheckpoint(Generated):
    history = []

    def step(self, x, y, weights=None):
        self.every = 50
        self.history.append(0)
        self.average.steps += 1
        loss = self.net(x).sum()
        loss.backward()
        return loss

    def save(self, path):
        torch.save(self.net.state_dict(), path)

    def load(self, path):
        self.net.load_state_dict(torch.load(path))


def test_what_an_own_checkpoint_loses_is_named(tmp_path):
    hops = Hops(OwnCheckpoint, tmp_path, {"idioms": ["average_that_rebinds_its_data"]})
    hops.unit("train", 1, 0, check=True)
    for part in ("self.every, self.average.steps, which", "OwnCheckpoint.history", "gradients that no optimizer"):
        assert part in hops.warnings


class Ignored(Base):
    gradient_clip_val = 1.0

    def build(self, config, data):
        super().build(config, data)
        self.scheduler = torch.optim.lr_scheduler.StepLR(self.optimizer, 1)
        self.net.body.eval()

    def scores(self, rows):
        raise AssertionError


def test_settings_without_effect_are_named(tmp_path):
    warnings = Hops(Ignored, tmp_path).train(2).warnings
    for part in ("self.gradient_clip_val", "self.scheduler is never", "scores is not", "self.net.body has layers"):
        assert part in warnings


class Late(Base):
    """Changes its state once, in the middle of the last epoch."""

    shared = [0] * 2000

    def build(self, config, data):
        super().build(config, data)
        self.inner = types.SimpleNamespace(count=0, rng=torch.Generator(), queue=[1, 2], mean=torch.zeros(2))

    def train(self, rows):
        if (rows.epoch, rows.paths[0]) == (3, "1"):
            LATE[self.config["change"]](self)
        return super().train(rows)


class LateWithOwnCheckpoint(Late):
    def save(self, path):
        torch.save([self.net.state_dict(), self.optimizer.state_dict(), self.inner.mean.half()], path)

    def load(self, path):
        net, optimizer, mean = torch.load(path)
        self.net.load_state_dict(net)
        self.optimizer.load_state_dict(optimizer)
        self.inner.mean.copy_(mean)


class LateInValidation(Late):
    def validate(self, rows):
        if rows.epoch == 2:
            LATE[self.config["change"]](self)
        return {"loss": 1}


AVERAGE = torch.zeros(50_000)


def add_to_average(model):
    AVERAGE.data[-1] += 1


LATE = {
    "self.inner.count": lambda model: setattr(model.inner, "count", 1),
    "self.inner.rng": lambda model: torch.rand(1, generator=model.inner.rng),
    "self.inner.queue": lambda model: model.inner.queue.pop(),
    "self.inner.mean": lambda model: model.inner.mean.add_(0.1),
    "Late.shared": lambda model: model.shared.insert(1500, model.shared.pop(1500) + 1),
}


@pytest.mark.parametrize("change", LATE)
@pytest.mark.parametrize("cls", [LateWithOwnCheckpoint, LateInValidation])
def test_a_change_that_a_hop_loses_is_named_whenever_it_comes(tmp_path, cls, change):
    (warning,) = Hops(cls, tmp_path, {"change": change}, stays=True).train().warnings.splitlines()
    assert f" changes {change}, which" in warning


def test_a_global_tensor_that_a_hook_changes_is_named_unless_it_is_transient(tmp_path):
    cls = type("Global", (Base,), {"end_epoch": lambda self, epoch, metrics: add_to_average(self)})
    assert "training changes AVERAGE, which" in Hops(cls, tmp_path).train(2).warnings
    cls.transient = ["AVERAGE"]
    assert Hops(cls, tmp_path).train(2).warnings == ""


class Compiled(Base):
    def build(self, config, data):
        super().build(config, data)
        self.engine, self.epoch = types.SimpleNamespace(hash=hashlib.md5()), multiprocessing.Value("i")


def test_an_object_whose_state_cannot_be_seen_is_named_unless_it_is_transient(tmp_path):
    warnings = Hops(Compiled, tmp_path).train(1).warnings
    assert "state of self.engine.hash," in warnings and "state of self.epoch," in warnings
    declared = type("Declared", (Compiled,), {"transient": ["engine.hash", "epoch"]})
    assert Hops(declared, tmp_path).train(1).warnings == ""


class Short(Base):
    def loader(self, rows, training):
        return [] if rows.paths[0] in self.config["empty"] else super().loader(rows, training)


def test_only_an_epoch_without_any_batch_fails(tmp_path):
    assert "for 2, which adds no step" in Hops(Short, tmp_path, {"empty": "02"}).train().warnings
    with pytest.raises(ValueError, match="in a whole epoch"):
        Hops(Short, tmp_path, {"empty": "012"}).train()


LOADS = []


def backbone(scale):
    LOADS.append(scale)
    layers = nn.Sequential(nn.Linear(3, 600), nn.Linear(600, 600))
    layers[1].weight.data *= scale
    return layers


class Frozen(Base):
    def build(self, config, data):
        self.steps, self.thaw = 0, config.get("thaw")
        base = self.pretrained(backbone, config.get("scale") or random.SystemRandom().random())
        self.net = nn.Sequential(base.requires_grad_(False), nn.Linear(600, 1))
        self.optimizer = torch.optim.Adam(self.net[1].parameters(), config.get("rate", 0.01))

    def step(self, x, y, weights=None):
        self.steps += 1
        if self.steps == self.thaw:
            self.net[0][1].weight.data[5, 5] += 1
        return super().step(x, y)


def test_frozen_weights_are_left_out_verified_and_loaded_once(tmp_path):
    LOADS.clear()
    hops = Hops(Frozen, tmp_path, {"scale": 2}).train()
    assert max(map(len, hops.checkpoints)) < 30_000 and LOADS == [2]
    assert hops.checkpoints[0][8:].startswith(b'{"__metadata__": {"wallaby omits"')
    with pytest.raises(ValueError, match=r"self\.net\.0\.1\.weight is frozen"):
        hops.unit("scores", 3, 9, config={"scale": 3})
    hops.unit("complete", 0, 0)
    assert hops.unit("scores", 3, 9, config={"scale": 3}) == hops.metrics[-1]


def test_a_frozen_weight_that_changes_is_saved_and_reaches_no_other_trial(tmp_path):
    before = Hops(Frozen, tmp_path, {"scale": 1}).train().metrics
    config = {"scale": 1, "thaw": 5}
    hops = Hops(Frozen, tmp_path, config).train()
    assert [len(it) > 1e6 for it in hops.checkpoints] == [False] + [True] * 8
    assert_same_weights(hops.model(), plain_loop(Frozen, config))
    assert Hops(Frozen, tmp_path, {"scale": 1}).train().metrics == before != hops.metrics


def test_frozen_weights_that_build_does_not_reproduce_are_saved(tmp_path):
    assert min(map(len, Hops(Frozen, tmp_path).train(1).checkpoints)) > 1e6


@pytest.mark.parametrize("scale", [1, 2])
def test_a_successor_has_its_donors_frozen_weights_and_its_own_rate(tmp_path, scale):
    hops = Hops(Frozen, tmp_path, {"scale": 1}).train(1)
    frozen = hops.model().net[0][1].weight.clone()
    donor, hops.config, hops.order = hops.config, {"scale": scale, "rate": 0.5}, {"trial_seed": 77}
    hops.unit("train", 2, 0, donor=donor)
    model = hops.model()
    assert model.optimizer.param_groups[0]["lr"] == 0.5 and torch.equal(model.net[0][1].weight, frozen)


def test_loading_keeps_the_objects_of_build_and_works_twice(tmp_path):
    hops = Hops(Base, tmp_path).train()
    model = Base()
    model.build({}, DATA)
    group, weight = model.optimizer.param_groups[0], model.net.head.weight
    address = weight.data_ptr()
    for path in (tmp_path / "train-1-0", hops.state):
        model.load(str(path))
    assert model.optimizer.param_groups[0] is group and model.net.head.weight.data_ptr() == address
    assert model.optimizer.state[weight]["step"] == 27
    assert_same_weights(model, plain_loop(Base, {}))


@pytest.mark.parametrize("layout", [1, 2])
def test_a_stored_checkpoint_loads_and_trains_on(tmp_path, layout):
    """Each was saved after two epochs."""
    names = ["average_that_rebinds_its_data", "replay_buffer", "records_slots_and_enums", "accumulation"]
    cls, config = (Base, {}) if layout == 1 else (Generated, {"idioms": names})
    hops = Hops(cls, tmp_path, config)
    hops.state = str(pathlib.Path(__file__).parents[2] / f"tests/fixtures/class-{layout}.state")
    for shard in range(3):
        hops.unit("train", 3, shard)
    # Another CPU rounds differently.
    torch.testing.assert_close(
        hops.model().net.head.weight, plain_loop(cls, config).net.head.weight, atol=1e-4, rtol=0
    )
    assert hops.warnings == ""


def test_the_hash_of_frozen_weights_is_that_of_stored_checkpoints():
    assert buffers.digest(torch.arange(10_000.0)) == "fccda95027682dc38d9e22c46ecffc5f"
