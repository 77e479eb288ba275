package embeddeddriver

import (
	"log/slog"
	"os"
	"path/filepath"
	"testing"
	"testing/synctest"
	"time"

	"github.com/guesthand/guesthand/drivers/natsdriver"
)

func TestKeyLog(t *testing.T) {
	dir := t.TempDir()
	synctest.Test(t, func(t *testing.T) {
		k := &keyLog{path: filepath.Join(dir, keysFile), log: slog.New(slog.DiscardHandler)}
		// A key of format 1 that ends at 00:00:30 on the bubble's first day, and a part of another.
		stored := "0123456789abcdef\x07\x00\x00\x00\x00\x00\x00\x00\x00\xac\x66\x4e\xd6\x4c\x23\x0d" + "cut"
		if err := os.WriteFile(k.path, []byte(stored), 0o600); err != nil {
			t.Fatal(err)
		}
		k.load()
		if key, found := k.Earlier([16]byte([]byte(stored))); !found || key.Seq != 7 {
			t.Errorf("the stored key is %+v, %v", key, found)
		}
		const keys, window = 100, 10 // one a minute
		for i := range byte(keys) {
			time.Sleep(time.Minute)
			k.Remember([]natsdriver.SentKey{{Sum: [16]byte{i}, Until: time.Now().Add(window * time.Minute)}})
		}
		k.load()
		for i := range byte(keys) {
			if _, found := k.Earlier([16]byte{i}); found != (i >= keys-window) {
				t.Errorf("key %d is found: %v", i, found)
			}
		}
		if err := k.close(); err != nil || k.size > (window+1)*keyRecord {
			t.Errorf("the file has %d bytes, %v", k.size, err)
		}
	})
}
