package hoststores

import (
	"bufio"
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"io"
	"io/fs"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"time"

	"github.com/guesthand/guesthand/drivers"
	"github.com/guesthand/guesthand/host/internal/config/records"
	"github.com/guesthand/guesthand/host/internal/fleet/feature"
	"github.com/guesthand/guesthand/host/internal/ledger"
)

// eraseLedger notes in each erasure whose runs it has found.
func eraseLedger(ctx context.Context, s *feature.Site, all []*feature.Erasure) error {
	of := map[string][]*feature.Erasure{}
	for _, e := range all {
		for _, name := range e.Names() {
			of[name] = append(of[name], e)
		}
	}
	jobs := map[string]bool{}
	n, err := s.Lookup().Ledger.Erase(ctx, ledger.Erasure{Customers: slices.Collect(maps.Keys(of)), DryRun: all[0].DryRun,
		Meant: func(r *ledger.Row) (meant bool) {
			for _, e := range of[r.Customer] {
				if e.HasRun(r, true) {
					meant, e.Workers[r.Worker], jobs[r.Job] = true, true, true
					e.Late = e.Late || r.Finished.After(e.At)
				}
			}
			return meant
		}})
	if all[0].DryRun {
		all[0].Found.Runs += n
		return err
	}
	for job := range jobs {
		s.Host.Worker().ForgetFailure(job)
	}
	return err
}

// eraseRecords erases the recorded runs of erased messages. Only the operator's own handlers can have such runs.
func eraseRecords(ctx context.Context, s *feature.Site, all []*feature.Erasure) error {
	if all[0].DryRun {
		return nil
	}
	dir := records.Dir(s.Config())
	names, err := fs.Glob(os.DirFS(dir), "*/*.jsonl")
	for i := 0; i < len(names) && err == nil; i++ {
		err = errors.Join(eraseRecordsIn(s, filepath.Join(dir, names[i])), ctx.Err())
	}
	return err
}

// eraseRecordsIn overwrites lines with spaces, which readers skip. So the host can append to the file meanwhile.
func eraseRecordsIn(s *feature.Site, name string) (err error) {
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
		if err == nil && isErasedRecord(s, line) {
			_, err = f.WriteAt(bytes.Repeat([]byte(" "), len(line)-1), at)
		}
		if err != nil {
			return err
		}
		at += int64(len(line))
	}
}

func isErasedRecord(s *feature.Site, line []byte) bool {
	var run struct {
		Job, Queue string
		EnqueuedAt time.Time
		Headers    drivers.Header
		Payload    []byte
	}
	if json.Unmarshal(line, &run) != nil { // it is erased already, or the disk was full
		return false
	}
	q := s.Host.Worker().StageQueues()[run.Queue]
	return q != nil && q.Erased(&drivers.Delivery{Job: run.Job, Headers: run.Headers, Payload: run.Payload, EnqueuedAt: run.EnqueuedAt})
}
