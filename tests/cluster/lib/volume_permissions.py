"""Makes each new volume in a directory writable for every user.

The hostPath provisioner creates volumes that only root can write to, and the kubelet does not apply fsGroup to them.
"""

import contextlib
import stat
import sys
import time
from pathlib import Path

while True:
    for volume in Path(sys.argv[1]).iterdir():
        with contextlib.suppress(FileNotFoundError):
            if stat.S_IMODE(volume.lstat().st_mode) == 0o750:
                volume.chmod(0o777)
    time.sleep(0.02)
