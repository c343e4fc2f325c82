"""The content of arrays and tables whose pickles depend on memory layout and caches, or do not exist."""

import sys
from typing import Any, Optional


def parts_of(value: Any, classes: set[str]) -> Optional[list[Any]]:
    """Simpler values that determine `value`, or None if it is no such array. `classes` are its class names."""
    if "numpy.MaskedArray" in classes:
        return [value.data, value.mask]
    if "numpy.ndarray" in classes:
        return _numpy_array(value)
    if "torch.Tensor" in classes:
        return _tensor(value.detach().cpu())
    if "pandas.DataFrame" in classes:
        return [value.index, value.columns, value.attrs, *(_column(column) for _, column in value.items())]
    if "pandas.Series" in classes:
        return [value.index, value.name, _column(value)]
    if "pandas.Index" in classes:
        return [list(value.names), _column(value)]
    if "polars.DataFrame" in classes:
        return list(value.get_columns())
    if "polars.Series" in classes:
        is_dense = value.dtype.is_numeric() and not value.null_count()
        return [value.name, str(value.dtype), value.to_numpy() if is_dense else value.to_list()]
    if classes & {"scipy._spbase", "scipy.spmatrix"}:
        entries = value.tocoo(copy=True)
        entries.sum_duplicates()
        return [value.shape, entries.data, getattr(entries, "coords", None) or (entries.row, entries.col)]
    if "xgboost.DMatrix" in classes:
        fields = ("label", "weight", "base_margin", "label_lower_bound", "label_upper_bound")
        columns = [value.get_data(), value.feature_names, value.feature_types]
        return [*columns, value.get_uint_info("group_ptr"), *map(value.get_float_info, fields)]
    if "datasets.Dataset" in classes:
        return [value._fingerprint, value.format]
    return None


def _numpy_array(array: Any) -> list[Any]:
    numpy = sys.modules["numpy"]
    array = numpy.asarray(array)
    if array.dtype.names:
        # The padding between fields is uninitialised.
        return [(name, array[name]) for name in array.dtype.names]
    if array.dtype.kind in "OT":
        return [array.shape, array.ravel().tolist()]
    return [array.shape, str(array.dtype), memoryview(array.ravel().view(numpy.uint8))]


def _tensor(tensor: Any) -> list[Any]:
    torch = sys.modules["torch"]
    if tensor.layout != torch.strided:
        entries = tensor.to_sparse().coalesce()
        return [tuple(tensor.shape), entries.indices(), entries.values()]
    dense = (tensor.dequantize() if tensor.is_quantized else tensor).resolve_conj()
    return [tuple(tensor.shape), str(tensor.dtype), dense.contiguous().view(-1).view(torch.uint8).numpy()]


def _column(column: Any) -> list[Any]:
    """A pandas Series or Index."""
    values = column.values
    if str(column.dtype) == "category":
        return [values.categories, values.ordered, values.codes]
    return [str(column.dtype), values if isinstance(values, sys.modules["numpy"].ndarray) else column.tolist()]
