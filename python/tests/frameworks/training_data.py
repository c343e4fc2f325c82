"""Small data sets whose batches depend on random numbers or on the passes before."""

import numpy
import torch

ROWS = [{"x": torch.tensor([it / 8]), "labels": torch.tensor([it % 3 / 2])} for it in range(8)]


class Noisy(torch.utils.data.Dataset):
    """Augments with PyTorch's global generator and with one of its own."""

    def __init__(self):
        self.generator = numpy.random.default_rng(0)

    def __len__(self):
        return len(ROWS)

    def __getitem__(self, index):
        return {**ROWS[index], "x": ROWS[index]["x"] + torch.rand(()) + self.generator.random()}


class Stream(torch.utils.data.IterableDataset):
    """Has no length, and another order in each pass."""

    def __init__(self):
        self.passes = iter(range(1000))

    def __iter__(self):
        order = numpy.random.default_rng(next(self.passes)).permutation(len(ROWS))
        return (ROWS[it] for it in order)


class NoisyStream(torch.utils.data.IterableDataset):
    """Draws from the generator that dropout uses."""

    def __iter__(self):
        return (ROWS[torch.randint(len(ROWS), ())] for _ in ROWS)


def training_data(kind, fold=0):
    return {"rows": lambda: ROWS[fold:] + ROWS[:fold], "noisy": Noisy, "stream": Stream, "shared": NoisyStream}[
        kind
    ]()
