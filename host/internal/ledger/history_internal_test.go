package ledger

import (
	"context"
	"fmt"
	"path/filepath"
	"testing"
	"time"
)

func TestOnlyTheNewestVersionsAreKept(t *testing.T) {
	t.Parallel()
	l, err := Open(t.Context(), Options{Path: filepath.Join(t.TempDir(), "ledger.db")})
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() {
		if err := l.Close(context.Background()); err != nil {
			t.Error(err)
		}
	})
	var r recent
	for i := range maxVersions + 200 {
		r.versions = append(r.versions, Version{Job: fmt.Sprint(i), Digest: "a", Loaded: time.Unix(int64(i), 0)})
	}
	s := l.store.Load()
	if err := s.addHistory(t.Context(), r); err != nil {
		t.Fatal(err)
	}
	if err := s.pruneHistory(t.Context(), time.Now(), 0); err != nil {
		t.Fatal(err)
	}
	if kept, err := l.Versions(t.Context(), ""); err != nil || len(kept) != maxVersions || kept[0].Job != "200" {
		t.Errorf("of %d versions, %d are kept, %v; want the last %d", len(r.versions), len(kept), err, maxVersions)
	}
}
