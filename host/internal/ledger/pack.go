package ledger

import (
	"encoding/binary"
	"errors"
	"math"
	"slices"
	"sync"
	"time"

	"github.com/guesthand/guesthand/host/internal/base/stored"
)

// A block holds rows that were written together. Texts that repeat from row to row are stored
// only once. This is the layout; all numbers are varints:
//
//	version, number of texts, then each text (length, bytes)
//	number of rows, then each row:
//	  id (length, bytes), attempt, failures and delays (since version 2), code, delay in ns,
//	  finished in ns after the previous row, duration in ns plus one (0: start unknown),
//	  result (length, bytes),
//	  and the indexes of queue, job, outcome, cause, error, settlement, digest, worker,
//	  log (since version 3),
//	  key (length, bytes; since version 4)
//	only if a row has one of them: for each row the indexes of customer and signal.
//	  Readers that do not know this part stop before it, so it needs no new version.
//	only if a row has a name: the previous part in any case, then for each row the index of its name.
//	only if a row has processor time: both previous parts in any case, then that time for each row, in ns.
//	only if a row has a tree or an alias: all previous parts in any case, then both for each row (length, bytes).

const packVersion = 4

var errBlock = errors.New("damaged block")

// packed is a block, with the values that are stored beside it to search for it.
type packed struct {
	first, last int64 // finished, Unix ns
	rows        int
	names       map[name]struct{}
	ids         []byte // a Bloom filter of ids, aliases and trees
	// lowID and highID are the first and the last id or alias in alphabetical order. Most ids begin with the time of sending,
	// so few blocks can have a given one.
	lowID, highID string
	data          []byte
}

// name is what a search compares to skip whole blocks.
type name struct{ Queue, Job, Outcome string }

// text is a text of a block with its index.
type text struct {
	s     string
	index uint64
}

// pack makes a block of rows. There must be at least one.
func pack(rows []Row) packed {
	marks := 0
	for i := range rows {
		marks += min(1, len(rows[i].Tree)) + min(1, len(rows[i].Alias))
	}
	p := packed{rows: len(rows), names: map[name]struct{}{}, ids: newIDs(len(rows) + marks)}
	var texts []string
	index := map[string]uint64{}
	ref := func(s string) uint64 {
		i, ok := index[s]
		if !ok {
			i = uint64(len(texts))
			index[s] = i
			texts = append(texts, s)
		}
		return i
	}
	body := make([]byte, 0, 64*len(rows))
	last := int64(0)
	var before [9]text // the previous row's texts by column; most rows repeat them
	for i := range rows {
		r := &rows[i]
		finished := unixNano(r.Finished)
		if i == 0 {
			p.first, p.last = finished, finished
			p.lowID, p.highID = r.ID, r.ID
		}
		p.first, p.last = min(p.first, finished), max(p.last, finished)
		p.lowID, p.highID = min(p.lowID, r.ID), max(p.highID, r.ID)
		if n := (name{r.Queue, r.Job, r.Outcome}); i == 0 || n != (name{before[0].s, before[1].s, before[2].s}) {
			p.names[n] = struct{}{}
		}
		addID(p.ids, r.ID)
		body = appendText(body, r.ID)
		body = binary.AppendVarint(body, int64(r.Attempt))
		body = binary.AppendVarint(body, int64(r.Failures))
		body = binary.AppendVarint(body, int64(r.Delays))
		body = binary.AppendVarint(body, int64(r.Code))
		body = binary.AppendVarint(body, int64(r.Delay))
		body = binary.AppendVarint(body, finished-last)
		last = finished
		body = appendStarted(body, r.Started, finished)
		body = appendText(body, string(r.Result))
		log := r.Log
		if r.plainSuccess() { // see packer
			log = ""
		}
		for k, s := range [...]string{r.Queue, r.Job, r.Outcome, r.Cause, r.Error, r.Settlement, r.Digest, r.Worker, log} {
			if i == 0 || s != before[k].s {
				before[k] = text{s, ref(s)}
			}
			body = binary.AppendUvarint(body, before[k].index)
		}
		body = appendText(body, r.Key)
	}
	metered := marks > 0 || slices.ContainsFunc(rows, func(r Row) bool { return r.CPU != 0 })
	named := metered || slices.ContainsFunc(rows, func(r Row) bool { return r.Name != "" })
	// Most of the following texts are empty, and need no lookup.
	empty := sync.OnceValue(func() uint64 { return ref("") })
	optional := func(s string) uint64 {
		if s == "" {
			return empty()
		}
		return ref(s)
	}
	if named || slices.ContainsFunc(rows, func(r Row) bool { return r.Customer != "" || r.Awaits != "" }) {
		for i := range rows {
			body = binary.AppendUvarint(body, optional(rows[i].Customer))
			body = binary.AppendUvarint(body, optional(rows[i].Awaits))
		}
	}
	if named {
		for i := range rows {
			body = binary.AppendUvarint(body, optional(rows[i].Name))
		}
	}
	if metered {
		for i := range rows {
			body = binary.AppendVarint(body, int64(rows[i].CPU))
		}
	}
	if marks > 0 {
		for i := range rows {
			body = appendText(appendText(body, rows[i].Tree), rows[i].Alias)
			p.index(&rows[i])
		}
	}
	p.data = binary.AppendUvarint(nil, packVersion)
	p.data = binary.AppendUvarint(p.data, uint64(len(texts)))
	for _, s := range texts {
		p.data = appendText(p.data, s)
	}
	p.data = binary.AppendUvarint(p.data, uint64(len(rows)))
	p.data = append(p.data, body...)
	return p
}

// index lets a search find a row by its tree and its alias.
func (p *packed) index(r *Row) {
	if r.Tree != "" {
		addID(p.ids, r.Tree)
	}
	if r.Alias != "" {
		addID(p.ids, r.Alias)
		p.lowID, p.highID = min(p.lowID, r.Alias), max(p.highID, r.Alias)
	}
}

func appendText(b []byte, s string) []byte {
	return append(binary.AppendUvarint(b, uint64(len(s))), s...)
}

// appendStarted writes 0 if the start is unknown, and otherwise the run's duration in zigzag form
// plus one.
func appendStarted(b []byte, started time.Time, finished int64) []byte {
	if started.IsZero() {
		return binary.AppendUvarint(b, 0)
	}
	took := finished - unixNano(started)
	zigzag := uint64(took)<<1 ^ uint64(took>>63)
	return binary.AppendUvarint(b, zigzag+1)
}

// unpack returns a block's rows in the order in which they were written. They share no memory with
// data.
func unpack(data []byte) ([]Row, error) {
	d := decoder{b: data}
	version := d.uvarint()
	if version > packVersion {
		return nil, &stored.NewerError{What: "the block", Format: int(min(version, math.MaxInt32)), Known: packVersion}
	}
	if version == 0 {
		return nil, errBlock
	}
	texts := make([]string, d.count())
	for i := range texts {
		texts[i] = d.text()
	}
	rows := make([]Row, d.count())
	finished := int64(0)
	for i := range rows {
		r := &rows[i]
		r.ID = d.text()
		r.Attempt = int(d.varint())
		if version >= 2 {
			r.Failures, r.Delays = int(d.varint()), int(d.varint())
		}
		r.Code, r.Delay = int(d.varint()), time.Duration(d.varint())
		finished += d.varint()
		r.Finished = fromUnixNano(finished)
		if v := d.uvarint(); v > 0 {
			v--
			r.Started = fromUnixNano(finished - int64(v>>1^-(v&1)))
		}
		if s := d.text(); s != "" {
			r.Result = []byte(s)
		}
		for _, to := range [...]*string{&r.Queue, &r.Job, &r.Outcome, &r.Cause, &r.Error, &r.Settlement, &r.Digest, &r.Worker} {
			*to = d.ref(texts)
		}
		if version >= 3 {
			r.Log = d.ref(texts)
		}
		if version >= 4 {
			r.Key = d.text()
		}
		if d.err != nil {
			break
		}
	}
	if len(d.b) > 0 {
		for i := range rows {
			rows[i].Customer = d.ref(texts)
			rows[i].Awaits = d.ref(texts)
		}
	}
	if len(d.b) > 0 {
		for i := range rows {
			rows[i].Name = d.ref(texts)
		}
	}
	if len(d.b) > 0 {
		for i := range rows {
			rows[i].CPU = time.Duration(d.varint())
		}
	}
	if len(d.b) > 0 {
		for i := range rows {
			rows[i].Tree = d.text()
			rows[i].Alias = d.text()
		}
	}
	if d.err != nil {
		return nil, d.err
	}
	return rows, nil
}

// decoder reads a block. After the first error it returns zeros.
type decoder struct {
	b   []byte
	err error
}

func (d *decoder) fail() {
	d.b, d.err = nil, errBlock
}

func (d *decoder) uvarint() uint64 {
	v, n := binary.Uvarint(d.b)
	if n <= 0 {
		d.fail()
		return 0
	}
	d.b = d.b[n:]
	return v
}

func (d *decoder) varint() int64 {
	v, n := binary.Varint(d.b)
	if n <= 0 {
		d.fail()
		return 0
	}
	d.b = d.b[n:]
	return v
}

// count reads a number of items. Each takes at least one byte, which bounds the number.
func (d *decoder) count() int {
	v := d.uvarint()
	if v > uint64(len(d.b)) {
		d.fail()
		return 0
	}
	return int(v)
}

func (d *decoder) text() string { return string(d.bytes(d.uvarint())) }

// bytes returns the next n bytes without copying them.
func (d *decoder) bytes(n uint64) []byte {
	if n > uint64(len(d.b)) {
		d.fail()
		return nil
	}
	b := d.b[:n]
	d.b = d.b[n:]
	return b
}

func (d *decoder) ref(texts []string) string {
	i := d.uvarint()
	if i >= uint64(len(texts)) {
		d.fail()
		return ""
	}
	return texts[i]
}

// unixNano returns a time as the file stores it: 0 if it is unknown.
func unixNano(t time.Time) int64 {
	if t.IsZero() {
		return 0
	}
	return t.UnixNano()
}

func fromUnixNano(ns int64) time.Time {
	if ns == 0 {
		return time.Time{}
	}
	return time.Unix(0, ns).UTC()
}

// A block's ids are in a Bloom filter. With 10 bits and 7 hashes for each id, a search reads about
// 1 block in 100 for nothing.

func newIDs(n int) []byte { return make([]byte, (10*n+7)/8) }

func addID(ids []byte, id string) {
	eachBit(ids, hashID(id), func(i uint64) bool {
		ids[i/8] |= 1 << (i % 8)
		return true
	})
}

// mayHave reports whether ids may contain the id with this hash.
func mayHave(ids []byte, hash uint64) bool {
	found := len(ids) > 0
	eachBit(ids, hash, func(i uint64) bool {
		found = ids[i/8]&(1<<(i%8)) != 0
		return found
	})
	return found
}

// hashID is FNV-1a. The file contains its results, so it must never change.
func hashID(id string) uint64 {
	h := uint64(14695981039346656037)
	for i := range len(id) {
		h = (h ^ uint64(id[i])) * 1099511628211
	}
	return h
}

func eachBit(ids []byte, hash uint64, use func(i uint64) bool) {
	if len(ids) == 0 {
		return
	}
	a, b := hash, hash>>32|1
	for range 7 {
		if !use(a % uint64(8*len(ids))) {
			return
		}
		a += b
	}
}
