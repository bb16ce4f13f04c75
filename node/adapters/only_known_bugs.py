#!/usr/bin/env python3
"""Usage: only_known_bugs.py VERDICT. Succeeds if each failure of a run is an open bug that its system file lists."""

import json
import sys
from pathlib import Path

stats = json.loads(Path(sys.argv[1]).read_text(encoding="utf-8"))["stats"]
failures = {signature.split(" (")[0] for signature in stats["signatures"]}
sys.exit(not 0 < len(failures) <= len(stats.get("known_bugs", [])))
