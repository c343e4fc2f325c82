"""Pickles and hashes of 0.4 name modules that have moved since."""

import importlib
import pickle

import wallaby
from wallaby._identity import closure_of
from wallaby._moved import _MOVED

# `digest()` with the package of 0.4.
RELEASED = "98c0f1aac1fd3a9e"


def digest():
    # By the old paths, so that 0.4 can run it too.
    from wallaby.identity import identity
    from wallaby.launch import Cluster
    from wallaby.start import Start
    from wallaby.worker import StateLost

    values = [wallaby.report, wallaby.run, wallaby.KerasModel, wallaby.Shards, Cluster, Start, StateLost("a")]
    return identity(values)[:16]


def test_code_that_refers_to_the_package_keeps_its_hash():
    assert digest() == RELEASED


def test_an_earlier_name_imports_the_same_module():
    for old, new in _MOVED.items():
        assert importlib.import_module(old) is importlib.import_module(new)
        assert importlib.import_module(new).__spec__.name == new


def test_a_pickle_of_a_moved_class_loads():
    assert pickle.loads(b"cwallaby.units\nStateLost\n.") is wallaby.worker.StateLost


def test_a_returned_study_holds_its_folder_as_it_was_given(tmp_path):
    """A later objective that reads the study hashes this too."""
    study = wallaby.run("echo loss: {x}", space={"x": [1]}, metric="loss", folder=str(tmp_path))
    assert closure_of(study._prepare)["folder"] == str(tmp_path)
