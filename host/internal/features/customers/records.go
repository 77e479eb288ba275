package customers

import (
	"bufio"
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"io"
	"io/fs"
	"os"
	"path/filepath"
	"time"

	"github.com/guesthand/guesthand/drivers"
	"github.com/guesthand/guesthand/host/records"
)

// eraseRecords erases the recorded runs of erased messages. Only the operator's own handlers can have such runs.
func (c *Customers) eraseRecords(ctx context.Context) error {
	dir := records.Dir(c.site.Config())
	names, err := fs.Glob(os.DirFS(dir), "*/*.jsonl")
	for i := 0; i < len(names) && err == nil; i++ {
		err = errors.Join(c.eraseRecordsIn(filepath.Join(dir, names[i])), ctx.Err())
	}
	return err
}

// eraseRecordsIn overwrites lines with spaces, which readers skip. So the host can append to the file meanwhile.
func (c *Customers) eraseRecordsIn(name string) (err error) {
	f, err := os.OpenFile(name, os.O_RDWR, 0)
	if errors.Is(err, fs.ErrNotExist) { // it has expired meanwhile
		return nil
	}
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, f.Sync(), f.Close()) }()
	lines := bufio.NewReader(f)
	for at := int64(0); ; {
		line, err := lines.ReadBytes('\n')
		if errors.Is(err, io.EOF) {
			return nil
		}
		if err == nil && c.isErasedRecord(line) {
			_, err = f.WriteAt(bytes.Repeat([]byte(" "), len(line)-1), at)
		}
		if err != nil {
			return err
		}
		at += int64(len(line))
	}
}

func (c *Customers) isErasedRecord(line []byte) bool {
	var run struct {
		Job, Queue string
		EnqueuedAt time.Time
		Headers    drivers.Header
		Payload    []byte
	}
	if json.Unmarshal(line, &run) != nil { // it is erased already, or the disk was full
		return false
	}
	q := c.site.Host.Worker().StageQueues()[run.Queue]
	return q != nil && c.Erased(q, &drivers.Delivery{Job: run.Job, Headers: run.Headers, Payload: run.Payload, EnqueuedAt: run.EnqueuedAt})
}
