//! The keys of the configuration. Flags, environment variables and help texts follow from them.

use crate::study_file::section::Sections;

/// The sections, with their keys and help texts.
pub(super) const SECTIONS: Sections = &[
    (
        "cluster",
        &[
            ("secret_file", "The file with the cluster's secret"),
            ("seeds", "Seed node addresses, host:port, comma-separated; optional with a mirror"),
            (
                "voters",
                "Number of voters in a new cluster, which bootstraps once that many nodes are up; \
                 default: 3",
            ),
            ("replicas", "Replicas of each partition; default: 2"),
            (
                "replace_after",
                "How long a voter may be down before another node replaces it; default: 10s",
            ),
            (
                "mirror",
                "An s3:// prefix or a shared folder that keeps a copy of all studies, from which new \
                 nodes continue once all nodes are gone; default: none",
            ),
            (
                "recover_after",
                "After this long without a quorum, such as 30s, the surviving nodes continue from \
                 the mirror, and lose what it lacks; default: never",
            ),
            (
                "clean_after",
                "This long after a study has ended, such as 7d, the checkpoints that it does not keep \
                 are deleted; default: never",
            ),
        ],
    ),
    (
        "node",
        &[
            (
                "name",
                "The node's name; default: the hostname. Here and in `data`, an n in braces \
                 stands for the number of the node's folder",
            ),
            ("data", "The node's data folder"),
            ("listen", "The address to listen on, host:port, for TCP and UDP"),
            (
                "advertise",
                "The address at which other nodes reach this one; default: `listen`. \":7701\" \
                 means the hostname with this port",
            ),
            (
                "slots",
                "Number of concurrent units, 0 for a node that only coordinates; default: one per CPU core, or up to four per GPU of `device`",
            ),
            (
                "device",
                "The training device: cpu, wgpu, cuda, or auto for the best available; default: \
                 cpu",
            ),
            (
                "gpu_locks",
                "A folder that the nodes of a host share. Each then uses one GPU, and they spread \
                 evenly; default: a node uses all GPUs",
            ),
            (
                "metrics",
                "The address, host:port, that serves GET /metrics without TLS or authentication; \
                 by default only `listen` serves it",
            ),
            (
                "web",
                "The address, host:port, of the dashboard and REST API, for users added with \
                 `wallaby user`; default: disabled",
            ),
            (
                "web_advertise",
                "The address, host:port, at which browsers reach the dashboard, or host:from-to \
                 for a port in that range; default: the host of `advertise` and the port of `web`",
            ),
            (
                "web_certificate",
                "The dashboard's TLS certificate, in PEM; without one it uses plain HTTP",
            ),
            ("web_key", "The private key of `web_certificate`"),
            (
                "memory",
                "The node's memory limit, such as 4GB; default: 3/4 of the container's or \
                 machine's memory",
            ),
            (
                "python",
                "The Python interpreter for user code, such as /usr/bin/python3; without it the \
                 node runs no user code",
            ),
            (
                "user",
                "The first of 1000 UIDs that run user code, one per submitter; default: 60000 if \
                 the node runs as root, else the node's own user",
            ),
            ("groups", "Group ids that user code gets under node.user, besides those of the GPUs"),
            (
                "env",
                "Environment variables that user code inherits from the node, such as \
                 HF_TOKEN,WANDB_*",
            ),
            (
                "data_roots",
                "Folders and s3:// prefixes whose files any study may use as shards, such as \
                 /data,s3://bucket/sets; default: none",
            ),
            (
                "cache",
                "The folder for the home directories and download caches of user code; default: \
                 inside `data`, or /var/cache/wallaby if it runs as other users",
            ),
            (
                "notice",
                "The cloud whose preemption notice makes the node hand over, as SIGTERM does: ec2, \
                 azure or gce; default: none",
            ),
            (
                "labels",
                "Labels that resources.labels can select, such as zone=a,tier=spot; default: gpu, with \
                 the model of its GPUs",
            ),
            ("cpus", "The CPU cores that its trials share; default: all that it may use"),
            (
                "archive",
                "true for the only voter of a cluster whose other nodes may all vanish: it keeps every \
                 trial's last epoch, and never hands over its vote; default: false",
            ),
        ],
    ),
];
