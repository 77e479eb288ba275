package records

import (
	"bufio"
	"bytes"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"time"
)

// A page ends with the line that passes one of these bounds. A host must answer another one within seconds.
const (
	pageBytes = 1 << 20
	pageScans = 16 << 20
)

// Summary describes a stored run in one line.
type Summary struct {
	Run     string    `json:"run"`
	ID      string    `json:"id"`
	At      time.Time `json:"at"`
	Outcome string    `json:"outcome"`
	Calls   int       `json:"calls"`
	Error   string    `json:"error"`
}

// SummaryOf returns a run without its data.
func SummaryOf(r *Run) Summary {
	return Summary{r.RunID, r.ID, time.Unix(0, r.Began).UTC(), r.End.Word(), len(r.Calls), r.End.Text}
}

// Query selects stored runs of a job.
type Query struct {
	Job    string   `json:"job"`
	Queues []string `json:"queues"` // nil selects all
	ID     string   `json:"id"`     // of a run or of a message; "" selects all
	Brief  bool     `json:"brief"`  // asks for a Summary in place of each Run
}

// Position is the beginning of a line. The zero value is that of the first one.
type Position struct {
	File   string `json:"file"`
	Offset int64  `json:"offset"`
}

// Page has some runs in JSON, oldest first. It may have none although more follow.
type Page struct {
	Runs []json.RawMessage `json:"runs"`
	Next *Position         `json:"next"` // nil after the last page
}

// ReadPage returns the selected runs from a position on.
func ReadPage(dir string, q Query, from Position) (Page, error) {
	p := pager{Query: q}
	for _, name := range files(dir, q.Job) {
		at := Position{File: filepath.Base(name)}
		if at.File < from.File {
			continue
		}
		if at.File == from.File {
			at = from
		}
		if err := p.read(name, at); err != nil || p.page.Next != nil {
			return p.page, err
		}
	}
	return p.page, nil
}

type pager struct {
	Query
	page          Page
	size, scanned int
}

func (p *pager) read(name string, at Position) error {
	f, err := os.Open(name)
	if errors.Is(err, fs.ErrNotExist) { // deleted in the meantime, because it was old
		return nil
	}
	if err != nil {
		return err
	}
	defer f.Close()
	if _, err := f.Seek(max(0, at.Offset), io.SeekStart); err != nil {
		return err
	}
	for lines := bufio.NewReader(f); p.size < pageBytes && p.scanned < pageScans; {
		line, err := lines.ReadBytes('\n')
		if errors.Is(err, io.EOF) { // what follows the last line break is not complete
			return nil
		}
		if err == nil {
			err = p.add(line)
		}
		if err != nil {
			return fmt.Errorf("%s: %w", at.File, err)
		}
		at.Offset += int64(len(line))
		p.scanned += len(line)
	}
	p.page.Next = &at
	return nil
}

func (p *pager) add(line []byte) error {
	run, err := Decode(line)
	if _, torn := errors.AsType[*json.SyntaxError](err); torn { // the disk was full
		return nil
	}
	if err != nil || (p.Queues != nil && !slices.Contains(p.Queues, run.Queue)) || (p.ID != "" && p.ID != run.RunID && p.ID != run.ID) {
		return err
	}
	if p.Brief {
		line, err = json.Marshal(SummaryOf(run))
	}
	p.page.Runs = append(p.page.Runs, bytes.TrimSpace(line))
	p.size += len(line)
	return err
}
