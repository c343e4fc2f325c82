"""Saves all that training has changed in an object since `build`, and restores it into a newly built one.

A `Baseline` names each object that `build` has made by its path, such as `self.net.head.weight`. A checkpoint has
all tensors, the changes to the other objects, and the objects that are new. References between them are kept, so
what shared memory or identity before a hop does so after it. Equal states give equal bytes.
"""
