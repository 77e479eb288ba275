"""Takes the place of rpds, immutable collections in Rust, as far as jsonschema uses them. Each change makes a copy."""

from collections.abc import Iterable, Iterator, Mapping
from typing import Any

__all__ = ["HashTrieMap", "HashTrieSet", "List"]


class HashTrieMap(Mapping[Any, Any]):
    def __init__(self, value: Any = (), **named: Any) -> None:
        self._items = dict(value, **named)

    @classmethod
    def convert(cls, value: Any) -> "HashTrieMap":
        return value if isinstance(value, cls) else cls(value)

    def __getitem__(self, key: Any) -> Any:
        return self._items[key]

    def __iter__(self) -> Iterator[Any]:
        return iter(self._items)

    def __len__(self) -> int:
        return len(self._items)

    def __hash__(self) -> int:
        return hash(frozenset(self._items.items()))

    def update(self, *others: Any, **named: Any) -> "HashTrieMap":
        changed = HashTrieMap(self._items)
        for other in *others, named:
            changed._items.update(other)
        return changed

    def insert(self, key: Any, value: Any) -> "HashTrieMap":
        return self.update({key: value})

    def remove(self, key: Any) -> "HashTrieMap":
        changed = HashTrieMap(self._items)
        del changed._items[key]
        return changed

    def discard(self, key: Any) -> "HashTrieMap":
        return self.remove(key) if key in self else self


class HashTrieSet(frozenset[Any]):
    def update(self, *others: Iterable[Any]) -> "HashTrieSet":
        return HashTrieSet(self.union(*others))

    def insert(self, value: Any) -> "HashTrieSet":
        return self.update([value])

    def discard(self, value: Any) -> "HashTrieSet":
        return HashTrieSet(self - {value})


class List(tuple[Any, ...]):
    def push_front(self, value: Any) -> "List":
        return List((value, *self))
