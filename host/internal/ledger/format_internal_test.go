package ledger

import (
	"bytes"
	"compress/gzip"
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"reflect"
	"testing"
	"time"

	"github.com/guesthand/guesthand/host/internal/base/stored"
)

// testdata/versionN.db.gz is a file that the code of version N wrote, with one plain row and a block of 64. Never write
// these files again: a change that needs it needs a new version (docs/reference/compatibility.md).

// storedFile unpacks the file of a version, and returns its path.
func storedFile(t *testing.T, version int) string {
	t.Helper()
	packed, err := os.ReadFile(fmt.Sprintf("testdata/version%d.db.gz", version))
	if err != nil {
		t.Fatal(err)
	}
	z, err := gzip.NewReader(bytes.NewReader(packed))
	if err != nil {
		t.Fatal(err)
	}
	path := filepath.Join(t.TempDir(), "ledger.db")
	file, err := io.ReadAll(z)
	if err = errors.Join(err, os.WriteFile(path, file, 0o600)); err != nil {
		t.Fatal(err)
	}
	return path
}

// storedRow returns a row of the file of a version.
func storedRow(version int, id string) Row {
	r := Row{ID: id, Queue: "q", Job: "job", Attempt: 4, Outcome: "retry", Cause: "returned", Code: 2, Delay: time.Second,
		Error: "busy", Result: []byte{0, 255}, Started: time.Unix(1767225600, 0).UTC(), Finished: time.Unix(1767225601, 5).UTC(),
		Settlement: Retried, Digest: "ab12", Worker: "w"}
	if version >= 2 {
		r.Failures, r.Delays = 1, 2
	}
	if version >= 4 {
		r.Log = "log"
	}
	if version >= 5 {
		r.Key = "key"
	}
	return r
}

func TestStoredFilesOpen(t *testing.T) {
	for version := 1; version <= schemaVersion; version++ {
		l, err := Open(t.Context(), Options{Path: storedFile(t, version)})
		if err != nil {
			t.Fatalf("version %d: %v", version, err)
		}
		if rows, err := l.Runs(t.Context(), Filter{Queue: "q", Job: "job"}); err != nil || len(rows) != 65 {
			t.Errorf("version %d: %d rows, %v", version, len(rows), err)
		}
		for _, id := range []string{"plain", "packed-17"} {
			want := []Row{storedRow(version, id)}
			if rows, err := l.Runs(t.Context(), Filter{ID: id}); err != nil || !reflect.DeepEqual(rows, want) {
				t.Errorf("version %d:\n got %+v, %v\nwant %+v", version, rows, err, want)
			}
		}
		if err := l.Close(t.Context()); err != nil {
			t.Error(err)
		}
	}
}

// A new file has the same columns and blocks as the stored one of its version, apart from the columns that it may lack.
func TestNewFileIsLikeTheStoredOne(t *testing.T) {
	var block []Row
	for i := range 64 {
		block = append(block, storedRow(schemaVersion, fmt.Sprint("packed-", i)))
	}
	describe := func(path string, add []Row) (text string) {
		s, err := openStore(t.Context(), path, add == nil)
		if err != nil {
			t.Fatal(err)
		}
		if add != nil {
			err = s.add(t.Context(), batch{others: add})
		}
		err = errors.Join(err, s.read.QueryRowContext(t.Context(), `
			SELECT (SELECT group_concat(name || ' ' || type, ', ') FROM (
				SELECT m.name || '.' || c.name AS name, c.type FROM sqlite_master m, pragma_table_info(m.name) c
				WHERE m.name IN ('runs', 'blocks', 'block_rows') AND c.name NOT IN ('customer', 'awaits', 'name', 'cpu', 'tree', 'alias', 'payload', 'details', 'logs') ORDER BY 1))
			|| names || hex(ids) || hex(block_rows.rows) FROM blocks JOIN block_rows USING (n)`).Scan(&text), s.close())
		if err != nil {
			t.Fatal(err)
		}
		return text
	}
	got, want := describe(filepath.Join(t.TempDir(), "new.db"), block), describe(storedFile(t, schemaVersion), nil)
	if got != want {
		t.Errorf("\n got %s\nwant %s", got, want)
	}
}

func TestNewerBlockIsRefused(t *testing.T) {
	var newer *stored.NewerError
	if rows, err := unpack([]byte{packVersion + 1, 0, 0}); !errors.As(err, &newer) {
		t.Errorf("%v, %v", rows, err)
	}
}
