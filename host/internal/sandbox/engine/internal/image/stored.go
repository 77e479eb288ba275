package image

import "io"

// Layout describes an image without its bytes.
type Layout struct {
	Size     uint64
	Blank    []bool   // by the system's pages
	Borrowed [][2]int // the first page of each run that a layer leaves to its base, and the page after the run
}

// Layout returns what Read needs beside the bytes from WriteTo, and the number of those bytes.
func (i *Image) Layout() (l Layout, size int64) {
	l = Layout{Size: i.size, Blank: i.blank}
	if i.borrowed != nil {
		for _, run := range i.borrowed.runs {
			l.Borrowed = append(l.Borrowed, [2]int{run.at / osPage, (run.at + run.size) / osPage})
		}
	}
	for _, run := range i.own() {
		size += int64(run.size)
	}
	return l, size
}

// own returns the runs of pages that are neither blank nor left to a base.
func (i *Image) own() (runs []span) {
	for p := 0; p < len(i.blank); p++ {
		first := p
		for p < len(i.blank) && !i.blank[p] && !i.borrows(p) {
			p++
		}
		if p > first {
			runs = append(runs, span{first * osPage, (p - first) * osPage})
		}
	}
	return runs
}

// WriteTo writes the image's own pages.
func (i *Image) WriteTo(w io.Writer) (written int64, err error) {
	for _, run := range i.own() {
		n, err := w.Write(i.view[run.at:][:run.size])
		if written += int64(n); err != nil {
			return written, err
		}
	}
	return written, nil
}
