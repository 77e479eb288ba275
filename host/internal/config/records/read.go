package records

import (
	"bufio"
	"bytes"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"iter"
	"os"
	"path/filepath"

	"github.com/guesthand/guesthand/host/internal/base/stored"
)

// Read returns the stored runs of a job, oldest first. A host may write at the same time. An error ends the sequence.
func Read(dir, job string) iter.Seq2[*Run, error] { return readWith(dir, job, nil) }

// readWith is Read for the runs whose lines contain part. Skipping a line is much faster than decoding it.
func readWith(dir, job string, part []byte) iter.Seq2[*Run, error] {
	return func(yield func(*Run, error) bool) {
		for _, name := range files(dir, job) {
			if !readFile(name, part, yield) {
				return
			}
		}
	}
}

// files returns the files of a job, oldest first.
func files(dir, job string) []string {
	dir = filepath.Join(dir, job)
	names, _ := fs.Glob(os.DirFS(dir), "*.jsonl") // the pattern is valid
	for i := range names {
		names[i] = filepath.Join(dir, names[i])
	}
	return names
}

func readFile(name string, part []byte, yield func(*Run, error) bool) (more bool) {
	f, err := os.Open(name)
	if errors.Is(err, fs.ErrNotExist) { // deleted in the meantime, because it was old
		return true
	}
	if err != nil {
		return yield(nil, err) && false
	}
	defer f.Close()
	lines := bufio.NewReader(f)
	for n := 1; ; n++ {
		line, err := lines.ReadBytes('\n')
		if errors.Is(err, io.EOF) { // what follows the last line break is not complete
			return true
		}
		if err == nil && !bytes.Contains(line, part) {
			continue
		}
		var run *Run
		if err == nil {
			run, err = Decode(line)
		}
		var torn *json.SyntaxError
		if errors.As(err, &torn) { // the disk was full
			continue
		}
		if err != nil {
			yield(nil, fmt.Errorf("%s:%d: %w", name, n, err))
			return false
		}
		if !yield(run, nil) {
			return false
		}
	}
}

// Decode reads a line of any format up to version. A line without a number has format 1.
func Decode(line []byte) (*Run, error) {
	run := &Run{Version: 1}
	err := json.Unmarshal(line, run)
	if err != nil { // a newer format may have other types, at which Unmarshal can stop before the number
		var head struct{ Version int }
		if json.Unmarshal(line, &head) == nil {
			run.Version = head.Version
		}
	}
	if run.Version > version {
		return nil, &stored.NewerError{What: "the record", Format: run.Version, Known: version}
	}
	return run, err
}

// Find returns the run with the given id, or else the newest run of the message with that id. It returns nil if there
// is neither. An empty job stands for all jobs.
func Find(dir, job, id string) (*Run, error) {
	jobs := []string{job}
	if job == "" {
		entries, err := os.ReadDir(dir)
		if err != nil && !errors.Is(err, fs.ErrNotExist) {
			return nil, err
		}
		jobs = jobs[:0]
		for _, e := range entries {
			jobs = append(jobs, e.Name())
		}
	}
	var found *Run
	for _, job := range jobs {
		for run, err := range Read(dir, job) {
			switch {
			case err != nil:
				return nil, err
			case run.RunID == id:
				return run, nil
			case run.ID == id && (found == nil || run.Began >= found.Began):
				found = run
			}
		}
	}
	return found, nil
}

// Count returns how many runs of a job are stored, to show the progress of a command that reads them.
func Count(dir, job string) (n int) {
	for _, name := range files(dir, job) {
		b, err := os.ReadFile(name)
		if err == nil { // Read reports the error
			n += bytes.Count(b, []byte("\n"))
		}
	}
	return n
}
