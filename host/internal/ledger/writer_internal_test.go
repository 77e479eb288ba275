package ledger

import (
	"bytes"
	"context"
	"fmt"
	"log/slog"
	"os"
	"path/filepath"
	"testing"
	"time"

	"github.com/guesthand/guesthand/abi"
)

// rows returns n plain successes.
func rows(n int) []Row {
	list := make([]Row, n)
	for i := range list {
		list[i] = Row{ID: fmt.Sprint(i), Queue: "q", Job: "j", Attempt: 1, Outcome: abi.Success.String(), Settlement: Acked, Finished: time.Now()}
	}
	return list
}

// damageError returns SQLite's error for a file that is not a database.
func damageError(t *testing.T) error {
	t.Helper()
	path := filepath.Join(t.TempDir(), "garbage.db")
	if err := os.WriteFile(path, bytes.Repeat([]byte("not a database "), 1000), 0o600); err != nil {
		t.Fatal(err)
	}
	_, err := openStore(t.Context(), path, false)
	if !corrupt(err) {
		t.Fatalf("a damaged file: %v", err)
	}
	return err
}

// asides returns the names of the files that were set aside.
func asides(t *testing.T, path string) []string {
	t.Helper()
	list, err := filepath.Glob(path + ".corrupt-*")
	if err != nil {
		t.Fatal(err)
	}
	return list
}

// If a damaged file cannot be replaced at once, for example because the disk is full, it is
// replaced later.
func TestRenewGoesOn(t *testing.T) {
	path := filepath.Join(t.TempDir(), "ledger.db")
	s, err := openStore(t.Context(), path, false)
	if err != nil {
		t.Fatal(err)
	}
	l := &Ledger{o: Options{Path: path}, log: slog.New(slog.DiscardHandler)}
	l.store.Store(s)
	w := &writing{Ledger: l, pending: batch{successes: rows(3)}, broken: damageError(t)}
	never, cancel := context.WithCancel(t.Context())
	cancel()
	for range 2 {
		if err := w.write(never); err == nil {
			t.Fatal("written without a file")
		}
	}
	if err := w.write(t.Context()); err != nil {
		t.Errorf("written later: %v", err)
	}
	got, err := l.runs(t.Context(), l.store.Load(), Filter{})
	if aside := asides(t, path); err != nil || len(got) != 3 || len(aside) != 1 {
		t.Errorf("%d rows of 3, %v, set aside %v", len(got), err, aside)
	}
	if err := l.store.Load().close(); err != nil {
		t.Error(err)
	}
}

// If several readers report the same damage, the file is replaced only once.
func TestDamageIsMendedOnce(t *testing.T) {
	path := filepath.Join(t.TempDir(), "ledger.db")
	l, err := Open(t.Context(), Options{Path: path, Logger: slog.New(slog.DiscardHandler)})
	if err != nil {
		t.Fatal(err)
	}
	old, damage := l.store.Load(), damageError(t)
	for range 3 {
		l.damaged(old, damage)
		for deadline := time.Now().Add(30 * time.Second); l.store.Load() == old || len(l.damage) > 0; time.Sleep(time.Millisecond) {
			if time.Now().After(deadline) {
				t.Fatal("the file was not replaced")
			}
		}
		if err := l.Flush(t.Context()); err != nil {
			t.Error(err)
		}
	}
	if aside := asides(t, path); len(aside) != 1 {
		t.Errorf("set aside %v", aside)
	}
	if err := l.Close(context.Background()); err != nil {
		t.Error(err)
	}
}

// onLog is called for each log record.
type onLog func()

func (f onLog) Enabled(context.Context, slog.Level) bool  { return true }
func (f onLog) Handle(context.Context, slog.Record) error { f(); return nil }
func (f onLog) WithAttrs([]slog.Attr) slog.Handler        { return f }
func (f onLog) WithGroup(string) slog.Handler             { return f }

// On a busy host, new rows come while others are written. write leaves them for the next batch.
// Otherwise it would use a transaction for every few rows, and might never return.
func TestWriteEnds(t *testing.T) {
	s, err := openStore(t.Context(), filepath.Join(t.TempDir(), "ledger.db"), false)
	if err != nil {
		t.Fatal(err)
	}
	defer s.close()
	l, row, pieces := &Ledger{}, rows(1)[0], 0
	l.store.Store(s)
	w := &writing{Ledger: l, failing: true}
	l.log = slog.New(onLog(func() { // called when the ledger can be written again
		if pieces++; pieces < 10 {
			w.failing = true
			l.Record(row)
		}
	}))
	l.Record(row)
	if err := w.write(t.Context()); err != nil || pieces != 1 || len(l.waiting.successes) != 1 {
		t.Errorf("written in %d pieces, %d rows wait, %v", pieces, len(l.waiting.successes), err)
	}
}
