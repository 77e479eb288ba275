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
