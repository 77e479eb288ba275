"""Reads expressions like client.messages.create(model="m", text=message.text) from the author's compiled functions."""

import sys
from opcode import opmap, stack_effect
from types import CodeType
from typing import Any, NamedTuple

from _bytecode import instructions


class Call(NamedTuple):
    arguments: list[Any]  # constants, lists, dicts or expressions
    named: dict[str, Any]


class Expression(NamedTuple):
    root: Any  # the value of a global, or None if only a message knows it
    steps: tuple[str | Call, ...] = ()  # attributes and calls
    place: str = ""


UNKNOWN = Expression(None)
# These put nothing on the stack.
WITHOUT_RESULT = tuple("DELETE_ DICT_ END_FOR JUMP_ LIST_ MAP_ADD NOP POP_ RESUME SET_ADD SET_UPDATE STORE_".split())


class Reader:
    """Goes through a function's instructions once, as if no jump were taken. A wrong result only wastes a rehearsal."""

    def __init__(self, code: CodeType, shared: dict[str, Any]) -> None:
        self.code, self.shared = code, shared
        self.stack: list[Any] = []
        self.variables: dict[int, Any] = {}
        self.found: dict[int, Expression] = {}  # by id; only those that no longer one begins with
        self.at = 0

    def read(self) -> list[Expression]:
        for at, name, argument in instructions(self.code):
            self.at = at
            if not (self.load(name, argument) or self.build(name, argument) or self.follow(name, argument)):
                self.skip(name, argument)
        return list(self.found.values())

    def take(self, count: int) -> list[Any]:
        return [self.stack.pop() if self.stack else UNKNOWN for _ in range(count)][::-1]

    def load(self, name: str, argument: int) -> bool:
        if name == "LOAD_CONST":
            self.stack.append(self.code.co_consts[argument])
        elif name == "LOAD_GLOBAL":
            self.stack += [Expression(self.shared.get(self.code.co_names[argument >> 1])), *[UNKNOWN] * (argument & 1)]
        elif name in ("LOAD_FAST", "LOAD_FAST_CHECK", "LOAD_DEREF"):
            self.stack.append(self.variables.get(argument, UNKNOWN))
        elif name in ("STORE_FAST", "STORE_DEREF"):
            self.variables[argument] = self.take(1)[0]
        elif name.count("_FAST") == 2:  # two instructions in one
            first, second, _ = name.split("_FAST")
            self.load(first + "_FAST", argument >> 4)
            self.load(second[1:] + "_FAST", argument & 15)
        elif name == "IMPORT_NAME":
            level, members = self.take(2)
            module = self.code.co_names[argument]
            bound = module if members else module.partition(".")[0]
            self.stack.append(Expression(None if level else sys.modules.get(bound)))
        else:
            return False
        return True

    def build(self, name: str, count: int) -> bool:
        if name in ("BUILD_LIST", "BUILD_TUPLE"):
            self.stack.append(self.take(count))
        elif name == "BUILD_MAP":
            items = self.take(2 * count)
            self.stack.append(named(items[::2], items[1::2]))
        elif name == "BUILD_CONST_KEY_MAP":
            *values, keys = self.take(count + 1)
            self.stack.append(named(keys, values))
        elif name == "DICT_MERGE":
            first, second = self.take(2)
            self.stack.append(first | second if type(first) is type(second) is dict else first)
        else:
            return False
        return True

    def follow(self, name: str, argument: int) -> bool:
        if name == "LOAD_ATTR":
            self.extend(self.take(1)[0], self.code.co_names[argument >> 1])
            self.stack += [UNKNOWN] * (argument & 1)
        elif name == "IMPORT_FROM":
            self.extend(self.stack[-1] if self.stack else UNKNOWN, self.code.co_names[argument])
        elif name in ("CALL", "CALL_KW"):
            keys = self.take(1)[0] if name == "CALL_KW" else ()
            function, _, *values = self.take(argument + 2)
            first = argument - len(keys)
            self.extend(function, Call(values[:first], named(keys, values[first:])))
        elif name == "CALL_FUNCTION_EX":
            function, _, values, *more = self.take(3 + (argument & 1))
            keywords = more[0] if more and type(more[0]) is dict else {}
            self.extend(function, Call(values if type(values) is list else [], keywords))
        elif name == "BEFORE_WITH":  # a client returns itself
            self.stack += self.take(1) * 2
        else:
            return False
        return True

    def extend(self, value: Any, step: str | Call) -> None:
        if type(value) is not Expression:
            self.stack.append(UNKNOWN)
            return
        self.found.pop(id(value), None)
        line = next(line for first, end, line in self.code.co_lines() if first <= self.at < end)
        longer = Expression(value.root, (*value.steps, step), f"{self.code.co_filename}:{line}")
        self.found[id(longer)] = longer
        self.stack.append(longer)

    def skip(self, name: str, argument: int) -> None:
        # The other branch of a conditional expression follows its jump. The end of a loop is reached only by a jump.
        effect = {"JUMP_FORWARD": -1, "END_FOR": 0}.get(name, stack_effect(opmap[name], argument, jump=False))
        results = 0 if name.startswith(WITHOUT_RESULT) else max(effect, 1)
        self.take(results - effect)
        self.stack += [UNKNOWN] * results


def named(keys: Any, values: list[Any]) -> dict[str, Any]:
    return {key: value for key, value in zip(keys, values, strict=False) if type(key) is str}
