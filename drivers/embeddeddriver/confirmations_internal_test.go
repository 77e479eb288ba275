package embeddeddriver

import (
	"context"
	"slices"
	"strings"
	"sync"
	"testing"

	"github.com/guesthand/guesthand/drivers/natsdriver"
)

type notingDisk struct {
	natsdriver.Disk
	mu      sync.Mutex
	streams []string
}

func (d *notingDisk) SyncMessages(_ context.Context, stream string) error {
	d.mu.Lock()
	defer d.mu.Unlock()
	d.streams = append(d.streams, stream)
	return nil
}

func TestConfirmationsInAnyChunks(t *testing.T) {
	text := `{"stream":"a","seq":1}` + strings.Repeat("x", 2*maxConfirmation) + `{"stream":"../b","seq":2}{"stream":"c","seq":3}`
	for size := 1; size <= len(text); size++ {
		var c confirmations
		var disk notingDisk
		for chunk := range slices.Chunk([]byte(text), size) {
			if err := c.sync(&disk, [][]byte{chunk}); err != nil {
				t.Fatal(err)
			}
		}
		if slices.Sort(disk.streams); !slices.Equal(disk.streams, []string{"a", "c"}) {
			t.Fatalf("chunks of %d bytes have synced %q, want a and c once", size, disk.streams)
		}
	}
}
