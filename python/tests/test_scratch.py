"""Temporary folders of killed processes are removed, and no others."""

import pathlib
import socket
import subprocess
import sys

from wallaby._host.scratch import ScratchFolder

HOLD = """
import sys
from wallaby._host.scratch import ScratchFolder
with ScratchFolder(sys.argv[1]) as folder:
    print(folder, flush=True)
    input()
"""


def test_a_folder_stays_while_its_process_lives_and_goes_after_a_kill(tmp_path):
    pipes = {"stdin": subprocess.PIPE, "stdout": subprocess.PIPE, "text": True}
    with subprocess.Popen([sys.executable, "-c", HOLD, str(tmp_path)], **pipes) as holder:
        held = pathlib.Path(holder.stdout.readline().strip())
        (held / "rows.parquet").write_text("rows")
        ScratchFolder(str(tmp_path)).cleanup()
        assert (held / "rows.parquet").exists()
        holder.kill()
    ScratchFolder(str(tmp_path)).cleanup()
    assert list(tmp_path.iterdir()) == []


def test_folders_of_this_process_of_other_hosts_and_behind_links_stay(tmp_path):
    for name, host in [("wallaby-tmp-other", "another-host"), ("elsewhere", socket.gethostname())]:
        (tmp_path / name).mkdir()
        (tmp_path / name / "lock").write_text(host)
    (tmp_path / "wallaby-tmp-link").symlink_to("elsewhere")
    with ScratchFolder(str(tmp_path)):
        ScratchFolder(str(tmp_path)).cleanup()
        assert len(list(tmp_path.glob("*/lock"))) == 4
