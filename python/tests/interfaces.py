"""Lists the public names of the installed Wallaby, one per line, by running it.

To record those that a release's user docs show, with that release installed:
`python interfaces.py CHECKOUT > ../../tests/released/documented-VERSION.txt`.
"""

import ast
import enum
import inspect
import json
import os
import pathlib
import re
import subprocess
import sys
import tempfile
import urllib.request

import wallaby
import wallaby.dynamic
import wallaby.optuna
from wallaby.process import program

STUDY = """
data = { path = "data.csv", target = "y", partitions = 2, test = 0.2 }
search = { sampler = "random", policy = "halving" }
budget = { trials = 60, epochs = 2 }
"""
COMMAND_STUDY = """
model.command = "env >../variables; echo loss: {x}"
search.space.x = [1]
objective.metric = "loss"
budget.epochs = 1
"""
LOCAL = """check study.toml; run study.toml; extend runs/data-1 --trials +1; resume runs/data-1; list; models;
devices; show runs/data-1; trials runs/data-1; best runs/data-1; hashes runs/data-1; clean;
export runs/data-1 --format json"""
REMOTE = """submit study.toml; watch data; status; status data; list; nodes; members; user list; events; show data;
fetch data fetched"""
INTEGRATIONS = ["ray.cluster", "spark.cluster", "lightning.WallabyCallback", "transformers.WallabyCallback"]
INTEGRATIONS += ["ray.transform", "spark.transform"]
FILES = ["run.json", "best/config.json", "best/test.json", "export/trials.json", "export/epochs.json"]


def call(*arguments, folder=None, check=True):
    done = subprocess.run([program(), *arguments], cwd=folder, capture_output=True, text=True, timeout=120)
    assert not (check and done.returncode), (arguments, done.stderr)
    return done.stdout if check else done.stderr


def commands(*path):
    text, name = call(*path, "--help"), " ".join(["wallaby", *path])
    usage = re.search(r"^Usage: \S+(.*)", text, re.M)[1]
    # A value that has become optional may still be given.
    required, optional = usage.count("<"), len(re.findall(r"\[(?!OPTIONS)", usage))
    for values in range(required, required + optional + 1):
        yield f"command {name}: requires {re.findall(r'--[a-z-]+', usage)} and {values} values"
    for option in re.split(r"\n(?=  -\w, |      --)", text.partition("Options:")[2])[1:]:
        short, flag, value = re.match(r" +(?:(-\w), )?(--[\w-]+)( <)?", option).groups()
        yield from (f"flag {name} {it}{' VALUE' if value else ''}" for it in (short, flag) if it)
        listed = re.search(r"\[possible\s+values:([^]]*)", option)
        words = re.findall(r"[\w-]+", listed[1]) if listed else re.findall(r"^ +- ([\w-]+):", option, re.M)
        yield from (f"flag {name} {flag} {word}" for word in words)
        yield from (f"variable {name} {it}" for it in re.findall(r"\[variable:\s+(\w+)", option))
    below = text.partition("Commands:\n")[2].partition("\n\n")[0]
    for command in re.findall(r"^  (?!help\b)([\w-]+)", below, re.M):
        yield from commands(*path, command)


def choices(error):
    """What an error says would have been valid."""
    found = re.search(r"qqqqqq.*expected one of ([^;\n]*)", error)
    return found[1].split(", ") if found else []


def keys(folder):
    def valid(setting):
        return choices(call("check", "study.toml", "--set", setting, folder=folder, check=False))

    for section in valid("qqqqqq=1"):
        for key in valid(f"{section}.qqqqqq=1"):
            yield f"study key {section}.{key}"
            if key not in ("webhook", "group", "split", "target", "time", "positive"):
                yield from (f"study key {section}.{key} = {it}" for it in valid(f"{section}.{key}=qqqqqq"))
    for policy in valid("search.policy=qqqqqq"):
        yield from (f"policy {policy}.{key}" for key in valid(f'search.policy={{name="{policy}", qqqqqq=1}}'))
    yield from (f"range key {key}" for key in valid("search.space.dropout={low=0.0, high=0.5, qqqqqq=1}"))
    for model in json.loads(call("models", "--json")):
        yield from (f"parameter {model['family']}.{it['name']}" for it in model["parameters"])
    for section in ("cluster", "node"):
        (folder / "wrong.toml").write_text(f"{section}.qqqqqq = 1")
        error = call("node", "--config", "wrong.toml", folder=folder, check=False)
        yield from (f"cluster key {section}.{key}" for key in choices(error))


def without_effect(folder):
    """What is still accepted, although no help text or error lists it."""
    call("check", "study.toml", "--set", "edition=2027", folder=folder)
    yield "study key edition"
    for command in ("node", "recover", "restore"):
        call(command, "--preempt-all", "true", "--help")
        yield f"flag wallaby {command} --preempt-all VALUE"
    (folder / "wrong.toml").write_text("cluster.preempt_all = true\ncluster.qqqqqq = 1")
    if "cluster.preempt_all" not in call("node", "--config", "wrong.toml", folder=folder, check=False):
        yield "cluster key cluster.preempt_all"


def trial_variables(folder):
    (folder / "project").mkdir()
    (folder / "project/study.toml").write_text(COMMAND_STUDY)
    call("run", "study.toml", folder=folder / "project")
    names = re.findall(r"^(WALLABY_\w+)=", (folder / "variables").read_text(), re.M)
    return (f"variable of a trial {name}" for name in names if name not in os.environ)


def fields(path, value):
    yield path
    # The keys of these are a study's own settings, which `keys` lists.
    if isinstance(value, dict) and not path.endswith((".document", ".space", ".config")):
        kind = f"({value['event']})" if "event" in value else ""
        for key, inner in value.items():
            yield from fields(f"{path}{kind}.{key}", inner)
    elif isinstance(value, list):
        for inner in value:
            yield from fields(f"{path}[]", inner)


def printed(lines, folder, *more):
    for line in lines.split(";"):
        rest = call(*line.split(), *more, "--json", folder=folder).strip()
        while rest:
            value, end = json.JSONDecoder().raw_decode(rest)
            yield from fields(f"json {' '.join([*line.split(), *more[:1]])}: ", value)
            rest = rest[end:].lstrip()


def outputs(folder):
    yield from printed(LOCAL, folder)
    for name in FILES:
        yield from fields(f"file {name}: ", json.loads((folder / "runs/data-1" / name).read_text()))
    call("dev", "--nodes", "1", "--detach", folder=folder)
    try:
        call("user", "add", "reader", "--role", "viewer", "--cluster", "dev-cluster", folder=folder)
        yield from printed("dev status", folder)
        # Which events `watch` sees depends on timing; they are those of `run`.
        yield from (it for it in printed(REMOTE, folder, "--cluster", "dev-cluster") if "json watch" not in it)
    finally:
        call("dev", "stop", folder=folder)


def schema(path, node, document):
    """Properties and their types, whatever the schemas are named."""
    if not isinstance(node, dict):
        return
    if "$ref" in node:
        yield from schema(path, document["components"]["schemas"][node["$ref"].split("/")[-1]], document)
    types = node.get("type", [])
    yield from (f"{path}: {it}" for it in ([types] if isinstance(types, str) else types) if it != "null")
    yield from (f"{path} = {it}" for it in node.get("enum", [node["const"]] if "const" in node else []))
    for key, inner in node.get("properties", {}).items():
        yield from list(schema(f"{path}.{key}", inner, document)) or [f"{path}.{key}"]
    yield from schema(f"{path}[]", node.get("items") or node.get("additionalProperties"), document)
    for inner in [*node.get("anyOf", []), *node.get("oneOf", []), *node.get("allOf", [])]:
        yield from schema(path, inner, document)


def operations(folder):
    command = [program(), "ui", "--no-open", "--port", "0"]
    with subprocess.Popen(command, cwd=folder, stdout=subprocess.PIPE, text=True) as server:
        try:
            root, token = server.stdout.readline().strip().split("/?token=")
            request = urllib.request.Request(f"{root}/api/v1/openapi.json")
            request.add_header("Authorization", f"Bearer {token}")
            with urllib.request.urlopen(request, timeout=60) as response:
                document = json.load(response)
        finally:
            server.terminate()
    for route, methods in document["paths"].items():
        shared = methods.pop("parameters", [])
        for method, operation in methods.items():
            name, parameters = f"rest {method.upper()} {route}", shared + operation.get("parameters", [])
            required = sorted(it["name"] for it in parameters if it.get("required"))
            yield f"{name}: {operation.get('operationId')}, requires {required}"
            for it in parameters:
                yield from schema(f"{name} {it['in']} {it['name']}", it["schema"], document)
            responses = {status: it for status, it in operation["responses"].items() if status.startswith("2")}
            for part, body in {"request": operation.get("requestBody", {}), **responses}.items():
                for media, content in body.get("content", {}).items():
                    needs = sorted(content.get("schema", {}).get("required", [])) if part == "request" else []
                    yield f"{name} {part} {media}, requires {needs}"
                    yield from schema(f"{name} {part} ", content.get("schema"), document)


def signatures(name, value):
    yield f"python {name}"
    if inspect.ismodule(value):
        for key in getattr(value, "__all__", ()):
            yield from signatures(f"{name}.{key}", getattr(value, key))
    elif isinstance(value, enum.EnumMeta):
        # What it inherits depends on the version of Python.
        yield from (f"python {name}.{it.name} = {it.value}" for it in value)
        yield from (f"python {name}.{key}" for key in vars(value) if key[0].islower())
    elif inspect.isclass(value):
        for key, member in inspect.getmembers(value):
            if key == "__init__" or not key.startswith("_") and not hasattr(Exception, key):
                yield from signatures(f"{name}.{key}", member)
        attributes = re.findall(r"self\.([a-z]\w*)(?:: [^=\n]+)? = ", inspect.getsource(value))
        yield from (f"python {name}.{attribute}" for attribute in attributes)
    elif inspect.isfunction(value):
        for position, it in enumerate(inspect.signature(value).parameters.values()):
            where = f": position {position}" if it.kind == it.POSITIONAL_OR_KEYWORD else ""
            yield f"python {name}({it.name}){where}"


def integrations():
    """What the manual uses of the modules that import Ray, Spark, Lightning or Transformers, from their source."""
    for name in INTEGRATIONS:
        module, member = name.split(".")
        tree = ast.parse(pathlib.Path(wallaby.__file__).with_name(f"{module}.py").read_text())
        for node in tree.body:
            if getattr(node, "name", None) != member:
                continue
            yield f"python wallaby.{name}"
            for function in [node, *node.body]:
                if isinstance(function, ast.FunctionDef) and function.name in (member, "__init__"):
                    for position, it in enumerate(function.args.args):
                        yield f"python wallaby.{name}({it.arg}): position {position}"
                    yield from (f"python wallaby.{name}({it.arg})" for it in function.args.kwonlyargs)


def slurm_flags():
    text = subprocess.check_output([sys.executable, "-m", "wallaby.slurm", "--help"], text=True)
    return (f"flag wallaby.slurm {flag}" for flag in re.findall(r"^  (--[\w-]+)", text, re.M))


def interfaces():
    with tempfile.TemporaryDirectory() as name:
        folder = pathlib.Path(name)
        (folder / "study.toml").write_text(STUDY)
        (folder / "data.csv").write_text(
            "x,c,y\n" + "".join(f"{i % 17},{'pq'[i % 2]},{(i % 17 + i % 4) // 7}\n" for i in range(200))
        )
        facts = {*commands(), *keys(folder), *outputs(folder), *operations(folder)}
        facts.update(trial_variables(folder), without_effect(folder))
    facts.update(*(signatures(f"wallaby.{name}", getattr(wallaby, name)) for name in wallaby.__all__))
    facts.update(signatures("wallaby.dynamic.Trial", wallaby.dynamic.Trial), integrations())
    facts.update(signatures("wallaby.optuna", wallaby.optuna), slurm_flags())
    return {fact.strip() for fact in facts}


def code_words(texts):
    """The words in the code spans and code blocks of Markdown texts."""
    code = " ".join(span for text in texts for span in re.findall(r"```.*?```|`[^`\n]+`", text, re.S))
    return {*re.findall(r"[\w-]+", code), *re.findall(r"\w+", code)}


def names_in(fact):
    """The names that the docs must show for a line of `interfaces` to be documented."""
    kind, _, rest = fact.partition(" ")
    if kind in ("json", "file"):
        return re.findall(r"[\w-]+", rest.partition(":")[2])
    if kind == "rest":
        # The docs refer to the OpenAPI document for operations and their requests.
        return re.findall(r"\.(\w+)", rest) if re.search(r" 2\d\d ", rest) else []
    if kind == "python":
        return re.findall(r"\w+", re.split(r":| = ", rest)[0].replace(".__init__", ""))
    if kind == "variable":
        return rest.split()[-1:]
    return re.findall(r"[\w-]+", rest.removeprefix("key").partition(":")[0].removesuffix("VALUE"))


def documented(checkout):
    """The lines of `interfaces` whose names the user docs show. A field must be in a section about JSON."""
    patterns = ("README.md", "python/README.md", "docs/*.md", "docs/guides/*.md", "docs/tutorials/*.md")
    pages = {path: path.read_text() for pattern in patterns for path in checkout.glob(pattern)}
    shown = code_words(pages.values())
    prose = (text for path, text in pages.items() if path.name not in ("study-file.md", "compatibility.md"))
    sections = (section for text in prose for section in re.split(r"\n#{2,} ", text))
    fields = code_words(it for it in sections if re.search(r"--json|its JSON|[Ii]n JSON|JSON and|best/", it))
    for fact in sorted(interfaces()):
        if set(names_in(fact)) <= (fields if fact.startswith(("json", "file", "rest")) else shown):
            yield fact


if __name__ == "__main__":
    print(*documented(pathlib.Path(sys.argv[1])), sep="\n")
