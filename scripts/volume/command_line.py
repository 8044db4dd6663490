"""Makes a verb of each documented method of the lab. Parameters that have a default become options."""

import argparse
import inspect
import os
import sys
from pathlib import Path

from namespace import LabError, Result


def main(lab_class: type, default_directory: Path) -> int:
    parser = argparse.ArgumentParser(description="Controls two QEMU guests, alpha and beta. Exits with 255 if the lab itself fails.")
    parser.add_argument("--dir", default=os.environ.get("LAB_DIR", default_directory), help="the lab's state (or set LAB_DIR)")
    verbs = parser.add_subparsers(required=True, metavar="VERB")
    for name, method in vars(lab_class).items():
        if name.startswith("_") or not method.__doc__:
            continue
        verb = verbs.add_parser(name.replace("_", "-"), help=method.__doc__, description=method.__doc__)
        verb.set_defaults(method=method)
        for parameter in list(inspect.signature(method).parameters.values())[1:]:
            kind = parameter.annotation if parameter.annotation in (int, float) else str
            option = "--" + parameter.name.replace("_", "-")
            if parameter.name == "check":
                verb.set_defaults(check=False)
            elif parameter.default is parameter.empty:
                verb.add_argument(parameter.name, type=kind)
            elif parameter.annotation is bool:
                verb.add_argument(option, action=argparse.BooleanOptionalAction, default=parameter.default)
            else:
                verb.add_argument(option, type=kind, default=parameter.default)
    arguments = vars(parser.parse_args())
    method, lab = arguments.pop("method"), lab_class(arguments.pop("dir"), persistent=True)
    try:
        result = method(lab, **arguments) or Result(0, "")
    except (LabError, OSError) as error:
        print(f"lab: {error}", file=sys.stderr)
        return 255
    print(result.output, end="")
    return result.status
