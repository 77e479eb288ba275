package tmpfs

import (
	"bytes"
	"encoding/gob"
	"reflect"
	"testing"
)

func TestStoredFilesComeBack(t *testing.T) {
	f := New(&owner{limit: 1 << 30}, nil, 0)
	f.SetUmask(0o77)
	keepOpen := func(s spot) Errno {
		fd, e := f.open(s, openCreate, allRights, flagAppend)
		if e == 0 {
			f.files[fd].offset = 3
			e = f.writeAt(f.files[fd].node, []byte("after a hole"), 2*blockSize)
		}
		return e
	}
	for i, e := range []Errno{
		f.on("/tmp/folder", func(s spot) Errno { _, e := f.create(s, true); return e }),
		f.on("/tmp/folder/z", keepOpen), f.on("/tmp/folder/a", keepOpen), f.on("/tmp/removed", keepOpen),
		f.on("/tmp/removed", func(s spot) Errno { return f.remove(s, false) }),
	} {
		if e != 0 {
			t.Fatalf("step %d: %v", i, e)
		}
	}
	var file bytes.Buffer
	var stored Stored
	if err := gob.NewEncoder(&file).Encode(f.Store()); err != nil {
		t.Fatal(err)
	}
	if err := gob.NewDecoder(&file).Decode(&stored); err != nil {
		t.Fatal(err)
	}
	if !reflect.DeepEqual(New(nil, stored.Restore(), 0), New(nil, f, 0)) {
		t.Error("a message begins with other files after they were stored")
	}
}
