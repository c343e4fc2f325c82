# Zensical's configuration, for docs/build. Paths are those that stage.py writes.
site_name: Wallaby
site_description: Fault-tolerant hyperparameter optimisation
extra_css: [tables.css]

theme:
  font: false
  features: [navigation.tabs, navigation.sections, navigation.footer, content.code.copy, search.highlight, toc.integrate]
  palette:
    - { media: "(prefers-color-scheme: light)", scheme: default, primary: teal }
    - { media: "(prefers-color-scheme: dark)", scheme: slate, primary: teal }

markdown_extensions:
  - pymdownx.superfences
  - toc: { permalink: true, toc_depth: 3 }

plugins:
  # So that `grace_period` finds `budget.grace_period`.
  - search: { separator: '[\s\-,.=()"]+' }
  - mkdocstrings:
      handlers:
        python:
          paths: [python]
          options:
            filters: ["!^_"]
            merge_init_into_class: true
            show_if_no_docstring: true
            show_root_heading: true
            show_source: false

nav:
  - Overview: index.md
  - Tutorials:
      - install.md
      - A script: tutorials/script.md
      - A notebook: tutorials/notebook.md
      - A table: tutorials/table.md
      - A cluster: tutorials/cluster.md
  - Guides:
      - Studies: [guides/metrics.md, guides/resume.md, guides/pruning.md, guides/warm-start.md, guides/seeds.md, guides/results.md, guides/optuna.md]
      - At scale: [guides/checkpoints.md, guides/spot.md, guides/gpus.md, guides/shards.md, guides/cluster.md]
      - Platforms: [guides/compose.md, guides/kubernetes.md, guides/slurm.md, guides/ray.md, guides/spark.md]
  - Reference:
      - All pages: reference.md
      - Interfaces: [study-file.md, commands.md, python-api.md, signatures.md, optuna.md, dashboard.md, worker.md, rust.md]
      - Your own code: [training-code.md, metrics.md, preemption.md, python.md, hopping.md, model-state.md]
      - Studies: [search.md, runs.md, data.md, models.md, gpu.md, integrations.md]
      - Clusters: [cluster.md, sharing.md, spot.md, fault-tolerance.md, security.md, docker.md, kubernetes.md, slurm.md, ray.md, spark.md]
      - General: [concepts.md, troubleshooting.md, migration.md, limits.md, benchmarks.md, compatibility.md, repository/CHANGELOG.md]
  - Design:
      - design/README.md
      - design/hopping.md
      - design/determinism.md
      - design/journal.md
      - design/failures.md
      - design/networking.md
      - design/training.md
      - design/user-code.md
      - design/data.md
      - design/heuristics.md
      - design/interfaces.md
      - Contributing: [repository/CONTRIBUTING.md, repository/ARCHITECTURE.md, testing.md, fault-injection.md]
