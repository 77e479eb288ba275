package shipping

import (
	"context"
	"encoding/json"
	"log/slog"
	"sync"
	"time"

	"github.com/guesthand/guesthand/host/internal/base/stored"
	"github.com/guesthand/guesthand/host/internal/shipping/filebucket"
	"github.com/guesthand/guesthand/host/internal/shipping/pieces"
	"github.com/guesthand/guesthand/host/internal/shipping/record"
	"github.com/guesthand/guesthand/host/logkey"
)

// history has the records of the jobs that the plug-in directory serves.
type history struct {
	files   *filebucket.Bucket
	changed func(job string)

	writing sync.Mutex // is held for a whole change
	mu      sync.Mutex // guards records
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

// origin is the note of an upload to the plug-in directory. A file that was dropped there has the zero value.
type origin struct {
	token, label string
	// If the version ends a canary, reason says why, and counts has the canary's messages.
	reason string
	counts record.Counts
}

// fileServes implements plugindir.Options.OnServe. The version serves whether or not it can be kept.
func (s *Shipper) fileServes(job, digest string, module, sidecar []byte, note any) {
	r := s.history.get(job)
	serving, _ := r.Version(r.Serving)
	from, _ := note.(origin)
	newLabel := from.label != "" && from.label != serving.Label
	if !newLabel && serving.Same(record.Version{Digest: digest, Sidecar: sidecarID(sidecar)}) {
		return
	}
	ctx := context.Background()
	if from.reason == "" {
		from.reason = "another version has replaced the job's file"
		from.counts = s.knownCounts(ctx, r, false)
	}
	s.disk.inUse.RLock()
	defer s.disk.inUse.RUnlock()
	v, keepErr := s.keep(ctx, digest, module, sidecar, from)
	err := s.history.change(ctx, job, func(r *record.Record) error {
		now := time.Now().UTC()
		number := r.Add(v)
		r.EndCanary(stateAfter(r, number), from.reason, from.counts, now)
		r.Serve(number, now)
		s.trim(ctx, r, record.Kept)
		return nil
	})
	for _, err := range []error{keepErr, err} {
		if err != nil {
			s.log.Warn("could not keep a version of a handler; it serves, but a rollback may not find it", logkey.Job, job, logkey.Error, err)
		}
	}
}

func sidecarID(sidecar []byte) string {
	if len(sidecar) == 0 {
		return ""
	}
	return pieces.Cut(sidecar).ID
}

// keptPieces are the pieces of the module that was kept last. When thousands of files arrive, the next one has most of them too. A
// deploy still reads all its pieces, because it must repair damaged ones.
type keptPieces struct {
	keys []string
	at   time.Time
}

// keptIntact is how long these pieces count as intact, unless the sweep runs.
const keptIntact = time.Second

// keep writes a version to the disk, and describes it even if that fails. The caller holds disk.inUse.
func (s *Shipper) keep(ctx context.Context, digest string, module, sidecar []byte, from origin) (record.Version, error) {
	content := pieces.Cut(module)
	v := record.Version{Digest: digest, Size: len(module), Module: content.ID, Sidecar: sidecarID(sidecar), Added: time.Now().UTC(),
		Token: from.token, Label: from.label}
	var intact []string
	if last := s.disk.lastKept.Load(); last != nil && from.token == "" && time.Since(last.at) < keptIntact {
		intact = last.keys
	}
	err := content.PutBeside(ctx, s.disk.pieces, intact)
	if err == nil {
		s.disk.lastKept.Store(&keptPieces{content.Keys(), time.Now()})
	}
	if err == nil && v.Sidecar != "" {
		err = pieces.Cut(sidecar).Put(ctx, s.disk.pieces)
	}
	return v, err
}
