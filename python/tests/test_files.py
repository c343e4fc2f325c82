"""Files as other libraries write them give the rows of their clean twin."""

import csv
import decimal
import io
import pathlib
import shutil
import subprocess
import sys
import tempfile
import unittest

try:
    import numpy
    import openpyxl
    import pandas
    import pyarrow
    import pyarrow.parquet
    from PIL import Image, ImageOps
except ImportError as error:
    raise unittest.SkipTest(f"no {error.name}") from error

WALLABY = shutil.which("wallaby", path=str(pathlib.Path(sys.executable).parent))
QUICK = "[budget]\ntrials = 1\nepochs = 1\n"


def table():
    rows = numpy.arange(120)
    return pandas.DataFrame(
        {
            "town": numpy.array(["Zürich", "Malmö", "São Paulo"])[rows % 3],
            "rate": 1.125 + rows % 7,
            "seen": pandas.Timestamp("2023-01-14 13:00") + pandas.to_timedelta(rows * 31 % 50, unit="D"),
            "took": pandas.to_timedelta(rows * 7 % 11, unit="s"),
            "y": rows * 37 % 101 + 0.5,
        }
    )


def as_text(frame):
    return frame.assign(took=frame["took"].dt.total_seconds())


@unittest.skipUnless(WALLABY, "the program is not here")
class Files(unittest.TestCase):
    def setUp(self):
        folder = tempfile.TemporaryDirectory()
        self.addCleanup(folder.cleanup)
        self.folder = pathlib.Path(folder.name)

    def wallaby(self, *arguments):
        done = subprocess.run([WALLABY, *arguments], cwd=self.folder, capture_output=True, text=True)
        self.assertEqual(done.returncode, 0, done.stderr)
        return done

    def train(self, path, keys='target = "y"'):
        """The run, and all that was printed."""
        (self.folder / "study.toml").write_text(f'[data]\npath = "{path}"\n{keys}\n{QUICK}')
        run = f"run-{len(list(self.folder.glob('run-*')))}"
        done = self.wallaby("run", "study.toml", "--run", run)
        return run, done.stdout + done.stderr

    def inputs(self, run, path):
        self.wallaby("predict", run, "--data", path, "--rows", "rows.safetensors")
        return (self.folder / "rows.safetensors").read_bytes()

    def assert_twins(self, paths):
        as_text(table()).to_csv(self.folder / "clean.csv", index=False)
        clean, _ = self.train("clean.csv")
        for path in paths:
            with self.subTest(path):
                run, _ = self.train(path)
                self.assertEqual(self.wallaby("hashes", run).stdout, self.wallaby("hashes", clean).stdout)
                self.assertEqual(self.inputs(clean, path), self.inputs(clean, "clean.csv"))
                self.assertEqual(self.inputs(run, "clean.csv"), self.inputs(clean, "clean.csv"))

    def test_parquet_in_any_codec_unit_and_width(self):
        paths = []
        for codec, unit, width in [("lz4", "s", "f4"), ("brotli", "ms", "f8"), ("zstd", "ns", "f4")]:
            types = {"seen": f"datetime64[{unit}]", "took": f"timedelta64[{unit}]", "rate": width}
            paths.append(f"{codec}.parquet")
            table().astype(types).to_parquet(self.folder / paths[-1], compression=codec)
        wide = table()["rate"].map(decimal.Decimal).astype(pandas.ArrowDtype(pyarrow.decimal256(76, 38)))
        table().assign(rate=wide).to_parquet(self.folder / "wide.parquet")
        self.assert_twins([*paths, "wide.parquet"])

    def test_vectors_and_numeric_lists_are_their_numbers_in_columns(self):
        dense = [[at % 7 * 0.5, 0.0 if at % 2 else at / 8, None if at == 5 else -at / 4] for at in range(60)]
        dense[9] = None
        labels = ["ab"[at % 7 > 3] for at in range(60)]
        flat = {f"v[{at}]": [row and row[at] for row in dense] for at in range(3)}
        pandas.DataFrame({**flat, "y": labels}).to_parquet(self.folder / "flat.parquet")
        numbers, indices = pyarrow.list_(pyarrow.float64()), pyarrow.list_(pyarrow.int32())
        fields = {"type": pyarrow.int8(), "size": pyarrow.int32(), "indices": indices, "values": numbers}
        vectors = [
            row and ({"type": 1, "values": row} if row[1] else dict(zip(fields, (0, 3, [0, 2], row[::2]))))
            for row in dense
        ]
        columns = {
            "spark.parquet": pyarrow.array(vectors, pyarrow.struct(fields)),
            "list.parquet": pyarrow.array(dense, pyarrow.list_(pyarrow.float32())),
            "long.parquet": pyarrow.array([[1.0] * 4] * 60),
        }
        for path, column in columns.items():
            pyarrow.parquet.write_table(pyarrow.table({"v": column, "y": labels}), self.folder / path, 25)
        pandas.DataFrame({"v": dense, "y": labels}).to_json(self.folder / "l.jsonl", orient="records", lines=True)
        plain, _ = self.train("flat.parquet")
        for path in ("spark.parquet", "list.parquet", "l.jsonl"):
            run, _ = self.train(path)
            self.assertEqual(self.wallaby("hashes", run).stdout, self.wallaby("hashes", plain).stdout, path)
            self.assertEqual(self.inputs(run, path), self.inputs(plain, "flat.parquet"), path)
        predict = [WALLABY, "predict", run, "--data", "long.parquet"]
        refused = subprocess.run(predict, cwd=self.folder, capture_output=True, text=True)
        self.assertIn('longer lists in "v"', refused.stderr)

    def test_a_boolean_column_marks_the_validation_rows(self):
        rows = table().assign(held=lambda it: it.index % 5 == 0)
        rows.to_parquet(self.folder / "flags.parquet")
        rows.assign(held=rows["held"].map({True: "val", False: "train"})).to_parquet(self.folder / "words.parquet")
        runs = [self.train(f"{it}.parquet", 'target = "y"\nsplit = "held"')[0] for it in ("flags", "words")]
        self.assertEqual(*(self.wallaby("hashes", run).stdout for run in runs))

    def test_text_in_any_encoding(self):
        frame = as_text(table())
        frame.to_csv(self.folder / "excel.csv", index=False, sep=";", decimal=",", encoding="cp1252")
        frame.to_csv(self.folder / "unicode.txt", index=False, sep="\t", encoding="utf-16")
        frame.to_csv(self.folder / "spark.csv", index=False, date_format="%Y-%m-%dT%H:%M:%S.000Z")
        self.assert_twins(["excel.csv", "unicode.txt", "spark.csv"])

    def test_a_workbook_with_notes_a_title_and_a_total(self):
        book = openpyxl.Workbook()
        book.active.append(["Read the second sheet"])
        sheet = book.create_sheet("Sales 2023")
        rows = as_text(table()).astype(object).values.tolist()
        for row in [["Sales report"], [], list(table()), *rows, ["Total", None, None, None, 6_000.5]]:
            sheet.append(row)
        book.save(self.folder / "book.xlsx")
        _, printed = self.train("book.xlsx")
        for part in [
            'sheet "Sales 2023" is read',
            "2 rows above the header",
            '1 footer row: book.xlsx:124 ("Total")',
        ]:
            self.assertIn(part, printed)
        self.assertNotIn("is read", self.train("book.xlsx", 'target = "y"\nsheet = "Sales 2023"')[1])
        sheet.delete_rows(124)
        book.save(self.folder / "book.xlsx")
        self.assert_twins(["book.xlsx"])

    def test_merged_cells_and_the_totals_row_of_a_table(self):
        frame = as_text(table()).sort_values("town", kind="stable")
        frame.to_csv(self.folder / "clean.csv", index=False)
        frame.set_index(["town", "rate"]).to_excel(self.folder / "merged.xlsx", engine="openpyxl")
        book = openpyxl.Workbook()
        for row in [
            list(frame),
            *frame.astype(object).values.tolist(),
            [None, 0, None, 0, "=SUBTOTAL(109,E2:E121)"],
        ]:
            book.active.append(row)
        book.save(self.folder / "table.xlsx")
        run, _ = self.train("clean.csv")
        for path in ["merged.xlsx", "table.xlsx"]:
            self.assertEqual(self.inputs(run, path), self.inputs(run, "clean.csv"), path)

    def test_declared_categories_of_numbers_stay_categories(self):
        rows = numpy.arange(120)
        frame = pandas.DataFrame({"store": 100 + rows % 7, "code": (rows % 4).astype(str), "y": rows % 3 * 10})
        frame["day"] = table()["seen"].astype(str)
        frame.to_csv(self.folder / "plain.csv", index=False)
        frame.astype("category").to_parquet(self.folder / "typed.parquet")
        keys = 'target = "y"\ntask = "classification"\nkinds = {store = "category", code = "category"}'
        stated, declared = self.train("plain.csv", keys)[0], self.train("typed.parquet")[0]
        self.assertEqual(self.wallaby("hashes", declared).stdout, self.wallaby("hashes", stated).stdout)
        self.assertEqual(self.inputs(declared, "plain.csv"), self.inputs(stated, "plain.csv"))

    def test_formulas_without_results_are_named(self):
        as_text(table()).assign(area="=B2*2").to_excel(self.folder / "book.xlsx", index=False, engine="openpyxl")
        said = " ".join(self.train("book.xlsx")[1].split())
        self.assertRegex(said, "formulas without a stored result .*120, the first in row 2, column 6")
        with self.assertRaisesRegex(AssertionError, "formulas"):
            self.train("book.xlsx", 'target = "area"')

    def test_formulas_with_a_placeholder_of_zero_are_named(self):
        frame = as_text(table()).assign(area="=B2*2")
        frame.to_excel(self.folder / "book.xlsx", index=False, engine="xlsxwriter")
        said = " ".join(self.train("book.xlsx")[1].split())
        self.assertRegex(said, "stored result 0, .*120, the first in row 2, column 6")
        with pandas.ExcelWriter(self.folder / "computed.xlsx", engine="xlsxwriter") as book:
            frame.to_excel(book, index=False)
            book.sheets["Sheet1"].write_formula("F9", "=B2*2", value=2.25)
        self.assertNotIn("formulas", self.train("computed.xlsx")[1])

    def test_a_far_stray_cell_is_named_and_a_blank_one_ignored(self):
        frame = as_text(table())
        book = openpyxl.Workbook()
        for row in [list(frame), *frame.astype(object).values.tolist()]:
            book.active.append(row)
        book.active["XFD1048576"] = " "
        book.save(self.folder / "book.xlsx")
        run, _ = self.train("book.xlsx")
        book.active["XFD1048576"] = "x"
        book.save(self.folder / "book.xlsx")
        done = subprocess.run(
            [WALLABY, "predict", run, "--data", "book.xlsx"], cwd=self.folder, capture_output=True, text=True
        )
        self.assertIn("cell XFD1048576 is far from the others", done.stderr)

    def test_an_encoding_can_be_stated(self):
        frame = as_text(table()).assign(y=["да", "нет"] * 60, town="x", rate=numpy.arange(120) % 9)
        frame.to_csv(self.folder / "koi.csv", index=False, encoding="koi8-r")
        run, printed = self.train("koi.csv", 'target = "y"\nencoding = "koi8-r"')
        self.assertNotIn("UTF-8", printed)
        header = self.wallaby("predict", run, "--data", "koi.csv").stdout.splitlines()[0]
        self.assertEqual(header, "class,probability_да,probability_нет")

    def test_formulas_stay_text_and_are_read_back(self):
        frame = pandas.DataFrame({"id": ["=2*21", "-5", "@a"] * 40, "y": ["+ve", "-ve"] * 60})
        frame.to_csv(self.folder / "t.csv", index=False)
        run, _ = self.train("t.csv")
        predict = ["predict", run, "--data", "t.csv", "--keep", "id"]
        escaped, raw = (self.wallaby(*predict, *flags).stdout for flags in ([], ["--raw"]))
        for text, ids, labels in [
            (escaped, ["'=2*21", "-5", "'@a"], {"'+ve", "'-ve"}),
            (raw, ["=2*21", "-5", "@a"], {"+ve", "-ve"}),
        ]:
            rows = list(csv.DictReader(io.StringIO(text)))
            self.assertEqual([row["id"] for row in rows[:3]], ids)
            self.assertLessEqual({row["class"] for row in rows}, labels)
        (self.folder / "own.csv").write_text(escaped)
        self.assertEqual(self.wallaby("predict", run, "--data", "own.csv", "--keep", "id", "--raw").stdout, raw)

    def images(self, name, change=lambda image, _: image, end="png"):
        rng = numpy.random.default_rng(0)
        for number in range(20):
            path = self.folder / name / "ab"[number % 2] / f"_DSC{number:02}.{end}"
            path.parent.mkdir(parents=True, exist_ok=True)
            image = change(Image.fromarray(rng.integers(0, 256, (8, 16, 3), dtype="u1")), number)
            image.save(path, exif=image.getexif())

    def test_images_are_read_as_a_viewer_shows_them(self):
        def turned(image, number):
            image.getexif()[0x0112] = 1 + number % 8
            return image

        def transparent(image, number):
            image.putalpha(255 * (number % 3 > 0))
            return image

        def on_white(image, number):
            return image if number % 3 else Image.new("RGB", image.size, "white")

        self.images("clean")
        run, _ = self.train("clean", "")
        for name, change, shown in [
            ("turned", turned, lambda image, number: ImageOps.exif_transpose(turned(image, number))),
            ("transparent", transparent, on_white),
        ]:
            with self.subTest(name):
                self.images(name, change)
                self.images(f"{name}-shown", shown)
                self.assertEqual(self.inputs(run, name), self.inputs(run, f"{name}-shown"))

    def test_a_turned_jpeg_is_upright(self):
        def turned(image, _):
            image.getexif()[0x0112] = 6
            return image

        self.images("photos", turned, "JPG")
        self.assertIn("16 × 8 × 3", self.train("photos", "")[1])

    def test_the_first_image_decides_nothing(self):
        self.images("mixed", lambda image, number: image if number else image.convert("L").resize((3, 3)))
        self.assertIn("8 × 16 × 3", self.train("mixed", "")[1])

    def test_narrow_16_bit_images_keep_their_contrast(self):
        def deep(image, _):
            pixels = numpy.asarray(image.convert("L")).astype("u2")
            pixels[0, :2] = 0, 255
            return Image.fromarray(pixels + 1000)

        self.images("deep", deep)
        self.images("flat", lambda *given: Image.fromarray((numpy.asarray(deep(*given)) - 1000).astype("u1")))
        run, printed = self.train("deep", "")
        self.assertIn("from 1000 to 1255 are stretched", printed)
        self.assertEqual(self.inputs(run, "deep"), self.inputs(run, "flat"))
        predicted = self.wallaby("predict", self.train("flat", "")[0], "--data", "deep")
        self.assertIn("keep only their high byte", predicted.stderr)
