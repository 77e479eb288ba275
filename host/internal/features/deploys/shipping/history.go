package shipping

import (
	"context"
	"encoding/json"
	"log/slog"
	"sync"
	"time"

	"github.com/guesthand/guesthand/host/internal/base/chans"
	"github.com/guesthand/guesthand/host/internal/base/logkey"
	"github.com/guesthand/guesthand/host/internal/base/stored"
	"github.com/guesthand/guesthand/host/internal/features/deploys/record"
	"github.com/guesthand/guesthand/host/internal/store/filebucket"
)

// history has the records of the jobs that the plug-in directory serves.
type history struct {
	files   *filebucket.Bucket
	changed func(job string)

	writing chans.Mutex // is held for a whole change
	mu      sync.Mutex  // guards records
	records map[string]record.Record
}

func (h *history) open(ctx context.Context, files *filebucket.Bucket, changed func(job string), log *slog.Logger) error {
	h.files = files
	h.changed = changed
	h.records = map[string]record.Record{}
	return files.Each(ctx, func(file string, text []byte) error {
		if err := stored.Check(file, text, record.Format); err != nil {
			return err
		}
		var r record.Record
		if err := json.Unmarshal(text, &r); err != nil {
			log.Warn("the list of a job's versions is damaged, and begins again", "file", file, logkey.Error, err)
			return nil
		}
		h.records[r.Job] = r
		if r.Running() != nil {
			changed(r.Job)
		}
		return nil
	})
}

// get returns the record of a job, which is empty if the job has had no version.
func (h *history) get(job string) record.Record {
	h.mu.Lock()
	defer h.mu.Unlock()
	r := h.records[job].Clone()
	r.Job = job
	return r
}

func (h *history) all() (all []record.Record) {
	h.mu.Lock()
	defer h.mu.Unlock()
	for _, r := range h.records {
		all = append(all, r)
	}
	return all
}

// change edits the record of a job, unless edit fails. If only the disk fails, the change holds until the host stops.
func (h *history) change(ctx context.Context, job string, edit func(*record.Record) error) error {
	h.writing.Lock()
	defer h.writing.Unlock()
	r := h.get(job)
	if err := edit(&r); err != nil {
		return err
	}
	r.Format = record.Format
	r.Changed = time.Now().UTC()
	r.Revision = max(r.Revision+1, r.Changed.UnixMicro())
	h.mu.Lock()
	h.records[job] = r
	h.mu.Unlock()
	h.changed(job)
	text, err := json.Marshal(r)
	if err != nil {
		return err
	}
	return h.files.Put(ctx, []byte(record.Key(job)), text, 0)
}
