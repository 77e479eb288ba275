package embeddeddriver

import (
	"context"
	"maps"
	"regexp"
	"slices"
	"sync"

	"github.com/guesthand/guesthand/drivers/natsdriver"
)

// confirmation finds the stream in the server's answer to a stored message. A handler's reply may look the same, so the name must be
// safe as a part of a path.
var confirmation = sync.OnceValue(func() *regexp.Regexp { return regexp.MustCompile(`\{"stream":"([^"./\\\x00-\x1f]{1,255})"`) })

// maxConfirmation is more bytes than that part of an answer can have.
const maxConfirmation = 300

// confirmations holds the server's answers to one producer back until the messages are on the disk.
type confirmations struct {
	tail []byte // the end of the bytes so far, which may have the beginning of an answer
}

// sync returns when the chunks may go to the producer. disk may be nil.
func (c *confirmations) sync(disk natsdriver.Disk, chunks [][]byte) error {
	if disk == nil {
		return nil
	}
	streams := map[string]bool{}
	for _, chunk := range chunks {
		text := append(c.tail, chunk...)
		seen := 0
		for _, at := range confirmation().FindAllSubmatchIndex(text, -1) {
			seen = at[1]
			streams[string(text[at[2]:at[3]])] = true
		}
		c.tail = append(text[:0], text[max(seen, len(text)-maxConfirmation):]...)
	}
	ctx, cancel := context.WithTimeout(context.Background(), busyWait)
	defer cancel()
	return eachStream(slices.Collect(maps.Keys(streams)), func(name string) error { return disk.SyncMessages(ctx, name) })
}
