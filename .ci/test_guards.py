#!/usr/bin/env python3
"""Makes the mistakes with which a check would pass without running anything."""

import io
import os
import shutil
import subprocess
import sys
import tempfile
import unittest
from contextlib import redirect_stderr, redirect_stdout
from pathlib import Path
from unittest.mock import patch

import bugs
import turns
import tutorial
import unchecked

CI = Path(__file__).resolve().parent
LIST = ".ci/turns.tsv"
# No real example may have this name, or unchecked.py would take this file for its check.
EXAMPLE = "docs/examples/mine.toml"
ROW = f"Mine\tnew\t{EXAMPLE}\t-\t-\n"
# In parts, or the test of the links would look for this page.
PAGE = "docs/" + "mine.md"


def fenced(language, text="true"):
    return f"```{language}\n{text}\n```\n"


class Checkout(unittest.TestCase):
    """Points the scripts at a temporary repository, whose files are all untracked."""

    def setUp(self):
        self.root = Path(self.enterContext(tempfile.TemporaryDirectory()))
        for module in bugs, turns, tutorial, unchecked:
            self.enterContext(patch.object(module, "ROOT", self.root))
        self.enterContext(patch.object(turns, "LIST", self.root / LIST))
        self.enterContext(patch.object(turns, "STATE", self.root))
        self.enterContext(redirect_stdout(io.StringIO()))

        # In a hook, git's variables name the real repository.
        variables = {"PATH": f"{Path(sys.executable).parent}:{os.environ['PATH']}"}
        self.enterContext(patch.dict(os.environ, variables, clear=True))
        subprocess.run(["git", "init", "-q", "--template=", self.root], check=True)
        for name in LIST, ".ci/run", bugs.TABLE:
            self.write(name, "")
        self.write("results/bugs/raft-suite.tsv", "case\tratis\n")

    def write(self, name, text):
        file = self.root / name
        file.parent.mkdir(parents=True, exist_ok=True)
        file.write_text(text)
        return file

    def assert_refused(self, name, read, message, *texts):
        for text in texts:
            self.write(name, text)
            with self.subTest(text), self.assertRaisesRegex(SystemExit, message):
                list(read())


class Turns(Checkout):
    def test_a_repeated_name(self):
        self.assert_refused(LIST, turns.read, ":2: .*new name", "a\t1\ttrue\n" * 2)

    def test_a_malformed_row(self):
        rows = "a 1 true", "a\t1s\ttrue", "a\t1\t", "a\t1\t# later"
        self.assert_refused(LIST, turns.read, ":1: expected", *rows)

    def test_a_failure_before_the_last_command(self):
        for command, code in ("true | cat", 0), ("false | cat", 1), ("false; :", 1):
            outcome = turns.Runner(60).run(turns.Check("a", 0, command))
            self.assertEqual(outcome[0], code, command)

    def test_a_pattern_that_selects_nothing(self):
        self.write(LIST, "a\t1\ttrue\n")
        self.enterContext(patch.object(turns, "git", return_value=b"0"))
        self.enterContext(patch("signal.signal"))
        for pattern, message in ("(", "no regular expression"), ("b", "no check"):
            with (
                patch("sys.argv", ["turns.py", pattern]),
                redirect_stderr(io.StringIO()) as errors,
                self.assertRaises(SystemExit),
            ):
                turns.main()
            self.assertIn(message, errors.getvalue())


class Bugs(Checkout):
    def setUp(self):
        super().setUp()
        self.write(bugs.TABLE, ROW)
        self.write(EXAMPLE, 'system = "mine@1" # old\n[expect]\nevidence = {}\n')

    def products(self, *arguments):
        """Runs .ci/products with a program that misses every bug."""
        for name in "products", "bugs.py":
            shutil.copy(CI / name, self.root / ".ci")
        program = self.write("whitewater", "#!/bin/sh\necho '{}'\nexit 3\n")
        program.chmod(0o755)
        os.environ["WHITEWATER"] = str(program)
        command = [self.root / ".ci/products", *arguments]
        done = subprocess.run(command, capture_output=True, text=True, check=False)
        self.assertEqual(done.returncode, 1, done)
        return done.stderr

    def test_a_malformed_row(self):
        mistakes = ("\t", " "), ("new", "New"), ("Mine", "A|B"), ("-\t", "yes\t")
        rows = (ROW.replace(*it) for it in mistakes)
        self.assert_refused(bugs.TABLE, bugs.read, ":1: expected", *rows)

    def test_a_copied_row(self):
        copies = ROW.replace("Mine", "Other"), ROW.replace("mine", "other")
        tables = (ROW + it for it in copies)
        self.assert_refused(bugs.TABLE, bugs.read, ":2: an earlier row", *tables)

    def test_a_file_that_is_no_test(self):
        message = ":1: .* is no test"
        self.assert_refused(EXAMPLE, bugs.read, message, "nodes = 1", "system = a")
        self.assert_refused(bugs.TABLE, bugs.read, message, ROW.replace("mine", "b"))

    def test_a_miss_fails_however_the_file_is_spelt(self):
        self.assertIn("FAILED Mine|", self.products("bugs", "|mine@1$"))

    def test_a_pattern_that_selects_nothing(self):
        self.assertIn("FAILED no bug", self.products("bugs", "other"))

    def test_with_needs_products(self):
        self.assertIn("name the products", self.products("with"))


class Pages(Checkout):
    def follow(self):
        shell = tutorial.Shell({**os.environ, "PWD": str(self.root)})
        return list(tutorial.follow(self.root / PAGE, shell, verbose=False))

    def refuses(self, message, *texts):
        self.assert_refused(PAGE, self.follow, message, *texts)

    def test_a_failure_in_a_pipe(self):
        for command, failures in ("true | cat", 0), ("false | cat", 1):
            self.write(PAGE, fenced("sh", command))
            self.assertEqual(len(self.follow()), failures, command)

    def test_only_a_busy_machine_excuses_an_open_row(self):
        for reason, failed, is_excused in ("too busy", 0, True), ("too busy", 1, False), ("no probes", 0, False):
            report = f"inconclusive stay-down: {reason}; system.toml: 18 pass, {failed} fail, 38 skipped, 1 inconclusive"
            self.write("whitewater", f"#!/bin/sh\necho '{report}'; exit 3\n").chmod(0o755)
            self.write(PAGE, fenced("sh", f"{CI}/conform ./whitewater"))
            with redirect_stdout(io.StringIO()) as printed:
                differences = self.follow()
            self.assertEqual((not differences, "SKIPPED" in printed.getvalue()), (is_excused, is_excused), report)

    def test_a_page_without_commands(self):
        self.refuses("no command", fenced("text"), "<!-- ci skip: it is slow -->\n" + fenced("sh"))

    def test_another_name_for_the_shell(self):
        self.refuses("put commands", *map(fenced, ["bash", "Bash", "shell", "zsh"]))

    def test_a_console_without_a_prompt(self):
        self.refuses("put commands", fenced("console"))

    def test_a_block_without_a_language(self):
        self.refuses("name the block's language", fenced(""))

    def test_a_stray_block_or_comment(self):
        self.refuses(
            ":1: only a closed block",
            "```sh\ntrue\n",
            "  ```sh\n  true\n  ```\n",
            "~~~sh\ntrue\n~~~\n",
            "<!-- ci exit: 1 -->\n\n" + fenced("sh"),
        )

    def test_a_block_that_swallows_the_next(self):
        self.refuses(":1: .*not closed", "```toml\na = 1\n\n" + fenced("sh"))

    def test_a_wrong_comment(self):
        for comment, message in [
            ("skp: why", "not understood"),
            ("replace: true", "OLD -> NEW"),
            ("replace: a -> b", "matches nothing"),
            ("exit: 0 0", "exit codes for 2"),
        ]:
            self.refuses(message, f"<!-- ci {comment} -->\n{fenced('sh')}")

    def test_an_untracked_example_is_copied(self):
        self.write(EXAMPLE, "")
        tutorial.open_shell(self.root / "whitewater", self.root / "copy")
        self.assertTrue((self.root / "copy" / EXAMPLE).exists())


class Unchecked(Checkout):
    def unlisted(self, rows):
        self.write(LIST, rows)
        return "\n".join(unchecked.unlisted())

    def test_a_page_without_a_check(self):
        self.write(PAGE, fenced("sh"))
        self.assertIn(f"lacks `page {PAGE}`", self.unlisted(""))
        self.assertEqual(self.unlisted(f"page {PAGE}\t1\trun {PAGE}"), "")

    def test_a_bug_without_a_check(self):
        self.write(bugs.TABLE, ROW)
        self.write(EXAMPLE, 'system = "mine@1"')
        self.assertIn("lacks `bugs mine@1`", self.unlisted(""))
        self.assertEqual(self.unlisted("bugs mine@1\t1\trun '|mine@1$'"), "")

    def test_a_check_without_a_cost(self):
        self.assertIn("has no cost", self.unlisted("a\t-\ttrue"))

    def test_a_copied_command(self):
        for other in "other@2", "mine@12", "mine@1.2", "not-mine@1":
            self.assertIn("does not name", self.unlisted(f"bugs mine@1\t1\t{other}"))

    def test_an_example_without_a_check(self):
        self.write(EXAMPLE, "")
        row, unused = f"a\t1\trun {EXAMPLE}", [f"no check uses {EXAMPLE}"]
        for rows, expected in ("", unused), (f"# {row}", unused), (row, []):
            self.write(LIST, rows)
            self.assertEqual(list(unchecked.unused()), expected, rows)

    def test_a_stale_count_of_bugs(self):
        self.write("README.md", "0 published bugs and 0 of Jepsen's findings")
        claims = "0 published bugs, 1 of its own. These 0 findings"
        self.write("docs/evidence/bugs.md", claims)
        [complaint] = unchecked.miscounted()
        self.assertIn("must say `0 of its own`", complaint)


if __name__ == "__main__":
    unittest.main()
