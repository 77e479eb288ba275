package ledger

import (
	"bytes"
	"testing"
)

// A released reader stops after the customers, so the names must come after them.
func TestNamesComeLastInABlock(t *testing.T) {
	rows := []Row{{ID: "a", Job: "worker", Customer: "worker"}, {ID: "b", Job: "worker"}}
	without := pack(rows).data
	rows[1].Name = "worker"
	with := pack(rows).data
	if !bytes.HasPrefix(with, without) {
		t.Errorf("a block with a name is %q, want that it begins with %q", with, without)
	}
	got, err := unpack(pack([]Row{{ID: "a"}, {ID: "b", Name: "mail:send"}}).data)
	if err != nil || got[0].Name != "" || got[1].Name != "mail:send" {
		t.Errorf("unpack() = %+v, %v; want only the second row with the name mail:send", got, err)
	}
}

// Readers that do not know processor time stop after the names.
func TestProcessorTimeComesAfterNames(t *testing.T) {
	rows := []Row{{ID: "a", Name: "mail:send"}, {ID: "b"}}
	without := pack(rows).data
	rows[1].CPU = 1234
	if with := pack(rows).data; !bytes.HasPrefix(with, without) {
		t.Errorf("a block with processor time is %q, want that it begins with %q", with, without)
	}
	got, err := unpack(pack([]Row{{ID: "a"}, {ID: "b", CPU: 1234}}).data)
	if err != nil || got[0].CPU != 0 || got[1].CPU != 1234 {
		t.Errorf("unpack() = %+v, %v; want only the second row with 1234 ns", got, err)
	}
}
