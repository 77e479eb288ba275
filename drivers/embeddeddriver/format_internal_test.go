package embeddeddriver

import (
	"bytes"
	"encoding/binary"
	"log/slog"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/guesthand/guesthand/drivers/natsdriver"
)

// journalFile writes a file of that many words, of which all but the given ones are 0.
func journalFile(t *testing.T, size int, words map[int]uint64) (path string, content []byte) {
	t.Helper()
	path, content = filepath.Join(t.TempDir(), "journal"), make([]byte, 8*size)
	for i, w := range words {
		binary.NativeEndian.PutUint64(content[8*i:], w)
	}
	if err := os.WriteFile(path, content, 0o600); err != nil {
		t.Fatal(err)
	}
	return path, content
}

// A released host leaves this file if it is killed in its third epoch, with one run in the second slot.
func TestStoredJournal(t *testing.T) {
	path, _ := journalFile(t, 66048, map[int]uint64{0: 0x67686a31, 1: 3, 2: 1, 516: 7, 517: 40, 518: 50, 519: 2})
	j, err := openJournal(path, slog.New(slog.DiscardHandler))
	if err != nil {
		t.Fatal(err)
	}
	unclean, started := j.Unclean()
	if want := []natsdriver.Started{{Seq: 40, Stamp: 50, Delivered: 2, Epoch: 3}}; !unclean || !slices.Equal(started, want) {
		t.Errorf("unclean %t, started %+v", unclean, started)
	}
	if err := j.file.close(); err != nil {
		t.Error(err)
	}
}

func TestNewerJournalStays(t *testing.T) {
	for _, size := range []int{journalWords, 1024} {
		path, content := journalFile(t, size, map[int]uint64{0: 0x67686a32})
		_, err := openJournal(path, slog.New(slog.DiscardHandler))
		if err == nil || !strings.Contains(err.Error(), "not a journal of this version") {
			t.Errorf("%d words: %v", size, err)
		}
		if after, err := os.ReadFile(path); err != nil || !bytes.Equal(after, content) {
			t.Errorf("%d words: the file has changed; %v", size, err)
		}
	}
}
