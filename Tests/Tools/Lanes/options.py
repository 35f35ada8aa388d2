"""The arguments of Tests/run, whose help describes them."""
import os
import re
import sys
from dataclasses import dataclass, field
from pathlib import Path
from typing import NoReturn

ROOT = Path(__file__).resolve().parents[3]
SUITES = ["clients", "conformance", "applications", "chaos"]
PARTS = ["unit", "cost", "simulation", *SUITES]
SANITIZERS = ["thread", "address"]


def die(reason: str) -> NoReturn:
    sys.exit(f"run: {reason}")


@dataclass
class Options:
    stage: str = ""
    """`core`, `prepare`, `rest`, or empty."""
    parts: list[str] = field(default_factory=list)
    folders: list[str] = field(default_factory=list)
    """Subject folders of process tests, such as Tests/Chaos/Streams."""
    files: list[str] = field(default_factory=list)
    """Files of process tests, or single tests as FILE::NAME."""
    modules: list[str] = field(default_factory=list)
    """Targets of unit tests."""
    seeds: str = ""
    tasks: str = ""
    lanes: int = 4
    minutes: int | None = None
    debug: bool = False
    sanitize: bool = False
    long: bool = False
    record: bool = False

    @property
    def suites(self) -> list[str]:
        return [suite for suite in SUITES if self.folders_of(suite)]

    def folders_of(self, suite: str) -> list[str]:
        """The folders of a suite whose files all run, each as its own job."""
        whole = f"Tests/{suite.capitalize()}"
        return [whole] if suite in self.parts else [folder for folder in self.folders if folder.startswith(whole)]

    @property
    def built(self) -> Path:
        return ROOT / ".build" / ("debug" if self.debug else "release")

    def add_file(self, argument: str) -> None:
        name, separator, test = argument.partition("::")
        path = Path(name) if Path(name).exists() else ROOT / name
        if not path.exists():
            die(f"'{argument}' is neither a part nor a file (see --help)")
        file = os.path.relpath(path.resolve(), ROOT)
        folders = "|".join(suite.capitalize() for suite in SUITES)
        if (module := re.match(r"Tests/UnitTests/([^/]+)", file)) and not separator:
            self.modules.append(module[1])
        elif suite := re.fullmatch(rf"Tests/({folders})", file):
            self.parts.append(suite[1].lower())
        elif re.fullmatch(rf"Tests/({folders})/[^/]+", file) and any(path.glob("test_*.py")) and not separator:
            self.folders.append(file)
        elif re.fullmatch(rf"Tests/({folders})/(.*/)?test_[^/]*\.py", file):
            self.files.append(file + separator + test)
        else:
            die(f"'{argument}' is not a file of tests (see --help)")


def parse(arguments: list[str]) -> Options:
    options, words = Options(), iter(arguments)
    for word in words:
        if word in PARTS + SANITIZERS:
            options.parts.append(word)
        elif word in ["core", "prepare", "rest"]:
            if len(arguments) != (3 if word == "rest" and "--minutes" in arguments else 1):
                die(f"'{word}' takes no other arguments (see --help)")
            options.stage = word
        elif word in ["--debug", "--sanitize", "--long", "--record"]:
            setattr(options, word[2:], True)
        elif word in ["--seeds", "--tasks"]:
            # An empty value, as from a script's unset variable, means the default.
            if (value := next(words, None)) is None:
                die(f"{word} needs a value (see --help)")
            setattr(options, word[2:], value)
        elif word == "--lanes":
            options.lanes = number(next(words, ""), "[1-9]", "--lanes takes a number from 1 to 9")
        elif word == "--minutes":
            options.minutes = number(next(words, ""), "[0-9]{1,4}", "--minutes takes a whole number")
        elif word.startswith("-"):
            die(f"unknown argument '{word}' (see --help)")
        else:
            options.add_file(word)
    check(options)
    options.tasks = options.tasks or ("1000" if options.long else "300")
    if not (options.parts or options.folders or options.files or options.modules or options.stage == "core"):
        options.parts = SANITIZERS if options.sanitize else [p for p in PARTS if p != "cost" or not options.debug]
    return options


def number(text: str, pattern: str, error_message: str) -> int:
    return int(text) if re.fullmatch(pattern, text) else die(error_message)


def check(options: Options) -> None:
    if options.long and options.record:
        die("--record does not go with --long: the lanes are balanced for the default run")
    if options.sanitize and (options.debug or options.folders or options.files or options.modules):
        die("--sanitize goes with neither --debug nor a file")
    if options.record and (options.debug or options.files):
        die("--record goes with neither --debug nor a file")
    if options.minutes is not None and (options.sanitize or options.record):
        die("--minutes goes with neither --sanitize nor --record")
    if options.debug and "cost" in options.parts:
        die("'cost' does not go with --debug: it counts optimized code")
    for part in options.parts:
        if (part in SANITIZERS) != options.sanitize:
            die(f"'{part}' {'does not go' if options.sanitize else 'goes'} with --sanitize (see --help)")
