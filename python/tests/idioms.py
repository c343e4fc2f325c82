"""Ways in which training code keeps state. Each is a function that equips a model, and returns what to call in
each step: its result scales the loss, so lost state changes the weights."""

import collections
import copy
import dataclasses
import enum
import itertools
import random

import numpy as np
import torch
from torch import nn

ALL = []


def idiom(function):
    ALL.append(function)
    return function


class Average:
    def __init__(self, net):
        self.net, self.steps = copy.deepcopy(net), 0


class Slotted:
    __slots__ = ("late", "total")


@dataclasses.dataclass
class Record:
    value: float
    previous: object = None


class Phase(enum.Enum):
    WARM = 1
    MAIN = 2


Pair = collections.namedtuple("Pair", "x step")


@idiom
def average_that_rebinds_its_data(model):
    model.average = Average(model.net.head)

    def step(x):
        average = model.average
        average.steps += 1
        for mean, now in zip(average.net.parameters(), model.net.head.parameters()):
            mean.data = mean.data.lerp(now.data, 0.1) if average.steps > 7 else now.data.clone()
        return average.net.weight.sum()

    return step


@idiom
def shadow_by_id_that_starts_as_an_alias(model):
    model.shadow = {id(it): it.data for it in model.net.head.parameters()}

    def step(x):
        for it in model.net.head.parameters() if model.steps > 4 else ():
            model.shadow[id(it)] = 0.9 * model.shadow[id(it)] + 0.1 * it.data
        return model.shadow[id(model.net.head.bias)].sum()

    return step


@idiom
def state_dict_without_a_copy(model):
    def step(x):
        if model.steps == 1:
            model.best = model.net.head.state_dict()
        return model.best["weight"][0, 1:].sum()

    return step


@idiom
def closure_counter(model):
    count = 0

    def step(x):
        nonlocal count
        count += 1
        return count

    return step


@idiom
def own_generators(model):
    numpy, legacy, python = np.random.default_rng(1), np.random.RandomState(2), random.Random(3)
    model.draw, of_torch = numpy.normal, torch.Generator().manual_seed(4)
    return lambda x: (
        model.draw() + numpy.random() + legacy.randn() + python.gauss(0, 1) + torch.rand((), generator=of_torch)
    )


@idiom
def late_generator_and_iterator(model):
    model.rates = iter([it / 7 for it in range(99)])

    def step(x):
        if model.steps == 2:
            model.late = np.random.default_rng(7)
        return next(model.rates) + (model.late.random() if hasattr(model, "late") else 0)

    return step


@idiom
def replay_buffer(model):
    model.replay, model.seen = collections.deque(maxlen=5), collections.defaultdict(set)

    def step(x):
        model.replay.append(Pair(x[0], np.float32(model.steps)))
        model.seen[model.steps % 2, "key"].add(model.steps)
        return sum(it.x.sum() * it.step for it in model.replay) + len(model.seen[1, "key"])

    return step


@idiom
def records_slots_and_enums(model):
    model.record, model.slotted, model.phase = None, Slotted(), Phase.WARM
    model.slotted.total = 0

    def step(x):
        model.record = Record(float(x.sum()), model.record)
        model.record.itself, model.slotted.total = model.record, model.slotted.total + 1
        if model.steps == 5:
            model.slotted.late, model.phase = collections.Counter("aab"), Phase.MAIN
        late = model.slotted.late.most_common()[0][1] if model.phase is Phase.MAIN else 0
        return (model.record.previous or model.record).itself.value + model.slotted.total + late

    return step


@idiom
def arrays_and_their_views(model):
    model.counts = np.zeros((3, 4))

    def step(x):
        if model.steps == 1:
            model.column = model.counts[:, 1]
        model.column += 1
        return model.counts.sum()

    return step


@idiom
def buffer_outside_the_state_dict(model):
    model.net.register_buffer("queue", torch.zeros(0), persistent=False)
    model.net.register_buffer("positions", torch.arange(3).expand(2, -1))

    def step(x):
        model.net.queue = torch.cat([model.net.queue, x[0]])
        return model.net.queue.sum()

    return step


@idiom
def unfreezing_and_a_dropout_schedule(model):
    model.net.body.requires_grad_(False)

    def step(x):
        if model.steps == 4:
            model.net.body.requires_grad_(True)
            model.net.drop.p = 0.4
        return 0

    return step


@idiom
def layer_that_is_added(model):
    def step(x):
        if model.steps == 5:
            model.net.body.append(nn.Linear(6, 6))
            model.late_optimizer = torch.optim.SGD(model.net.body[-1].parameters(), 0.1, momentum=0.9)
            model.late_schedule = torch.optim.lr_scheduler.StepLR(model.late_optimizer, 2, 0.5)
        if model.steps > 5:
            model.late_optimizer.step()
            model.late_optimizer.zero_grad()
            model.late_schedule.step()
        return 0

    return step


@idiom
def schedulers_in_a_list_and_an_alias_of_the_groups(model):
    schedulers = torch.optim.lr_scheduler
    model.schedules = [schedulers.LambdaLR(model.optimizer, lambda it: 0.97**it)]
    model.schedules.append(schedulers.MultiStepLR(model.optimizer, [4, 11]))
    model.groups = model.optimizer.param_groups

    def step(x):
        for it in model.schedules if model.steps > 4 else ():
            it.step()
        return 100 * model.groups[0]["lr"]

    return step


@idiom
def accumulation(model):
    model.every = 4
    return lambda x: 0


@idiom
def forward_hook_and_spectral_norm(model):
    outputs = [torch.zeros(())]
    model.net.head.register_forward_hook(lambda module, inputs, output: outputs.append(output.detach().mean()))
    nn.utils.parametrizations.spectral_norm(model.net.body[0])
    return lambda x: sum(outputs)


@idiom
def teacher_in_evaluation_mode(model):
    model.teacher = nn.Sequential(nn.BatchNorm1d(3), nn.Dropout(0.5)).eval()
    return lambda x: model.teacher(x).abs().sum()


@idiom
def lazy_layer_sparse_gradients_and_channels_last(model):
    lazy, table = nn.LazyLinear(2), nn.Embedding(5, 2, sparse=True)
    convolution = nn.Conv2d(3, 2, 2).to(memory_format=torch.channels_last)
    optimizers = [torch.optim.SparseAdam(table.parameters()), torch.optim.SGD(lazy.parameters(), 0.1)]
    optimizers.append(torch.optim.AdamW(convolution.parameters(), fused=True))

    def step(x):
        loss = lazy(x).sum() + table(torch.tensor([1, 3])).sum() + convolution(x.view(1, 3, 2, 2)).sum()
        loss.backward()
        for it in optimizers if model.steps % 2 else ():
            it.step()
            it.zero_grad()
        return loss

    return step


@idiom
def pruning(model):
    import torch.nn.utils.prune

    def step(x):
        if model.steps == 8:
            torch.nn.utils.prune.l1_unstructured(model.net.body[1], "weight", 0.5)
        return 0

    return step


@idiom
def hooks_that_are_installed_late(model):
    def step(x):
        if model.steps == 2:
            mask, calls = model.net.head.weight.detach() > 0, []
            model.net.head.weight.register_hook(lambda gradient: gradient * mask)
            model.net.drop.register_forward_hook(
                lambda _, x, y, rate=0.01: calls.append(0) or y + rate * len(calls)
            )
        return 0

    return step


class Stream:
    """It cannot be saved as it is, but has a state dict."""

    def __init__(self):
        self.load_state_dict({"done": 0})

    def state_dict(self):
        return {"done": self.done}

    def load_state_dict(self, state):
        self.done = state["done"]
        self.numbers = (it for it in itertools.count(self.done))


@idiom
def object_with_a_state_dict(model):
    model.streams = {"a": Stream()}

    def step(x):
        model.streams["a"].done += 1
        return next(model.streams["a"].numbers)

    return step
