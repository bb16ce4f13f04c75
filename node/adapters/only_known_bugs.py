#!/usr/bin/env python3
"""Usage: only_known_bugs.py VERDICT. Succeeds if each failure of a run is an open bug that its system file lists."""

import json
import sys
from pathlib import Path

stats = json.loads(Path(sys.argv[1]).read_text(encoding="utf-8"))["stats"]
# A verdict names the bugs that its findings match, but not which finding matched. So each signature needs a bug of its own.
sys.exit(not 0 < len(set(stats["signatures"])) <= len(stats.get("known_bugs", [])))
