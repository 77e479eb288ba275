package ledger

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"reflect"
	"testing"
)

// customerRows returns n rows of acme that wait for a signal. The last one is of another customer.
func customerRows(n int) (rows []Row) {
	for i := range n {
		r := storedRow(schemaVersion, fmt.Sprint(n, "-", i))
		r.Customer, r.Awaits = "acme", "approval/"+r.ID
		rows = append(rows, r)
	}
	rows[n-1].Customer, rows[n-1].Awaits = "Globex", ""
	return rows
}

func countRuns(t *testing.T, l *Ledger, want map[Filter]int) {
	t.Helper()
	for f, n := range want {
		if rows, err := l.Runs(t.Context(), f); err != nil || len(rows) != n {
			t.Errorf("%+v: %d rows, want %d; %v", f, len(rows), n, err)
		}
	}
}

// A released file can be searched for customers before and after a host has added their columns. Its version stays.
func TestCustomersInAReleasedFile(t *testing.T) {
	path := storedFile(t, schemaVersion)
	open := func() *Ledger {
		l, err := Open(t.Context(), Options{Path: path, ReadOnly: true})
		if err != nil {
			t.Fatal(err)
		}
		t.Cleanup(func() {
			if err := l.Close(context.Background()); err != nil {
				t.Error(err)
			}
		})
		return l
	}
	countRuns(t, open(), map[Filter]int{{}: 65, {Customer: "acme"}: 0, {Text: "busy"}: 65})

	plain, packed := customerRows(3), customerRows(packFrom)
	for _, rows := range [][]Row{plain, packed} {
		s, err := openStore(t.Context(), path, false)
		if err != nil {
			t.Fatal(err)
		}
		if err := errors.Join(s.add(t.Context(), batch{others: rows}), s.close()); err != nil || s.version != 5 {
			t.Fatalf("version %d, %v", s.version, err)
		}
	}
	l := open()
	countRuns(t, l, map[Filter]int{{}: 65 + 3 + packFrom, {Customer: "acme"}: 2 + packFrom - 1, {Customer: "acm"}: 0,
		{Text: "globex"}: 2, {Text: "approval/3-1"}: 1, {Text: "approval/64-17"}: 1})
	for _, want := range []Row{plain[1], packed[17], storedRow(schemaVersion, "packed-17")} {
		if got, err := l.Runs(t.Context(), Filter{ID: want.ID}); err != nil || !reflect.DeepEqual(got, []Row{want}) {
			t.Errorf("\n got %+v, %v\nwant %+v", got, err, want)
		}
	}
}

// An older host stops reading a block after its rows. So the customers must not change anything before that.
func TestCustomersComeAfterTheRows(t *testing.T) {
	rows := []Row{storedRow(schemaVersion, "a"), storedRow(schemaVersion, "b")}
	without := pack(rows).data
	rows[1].Customer, rows[1].Awaits = rows[1].Job, rows[1].Queue // texts that the block has anyway
	rows[0].Customer, rows[0].Awaits = rows[0].Queue, rows[0].Job
	if with := pack(rows).data; !bytes.Equal(with, append(without, 0, 1, 1, 0)) {
		t.Errorf("got %x, want %x00010100", with, without)
	}
}
