package ledger

import (
	"bytes"
	"context"
	"database/sql"
	"encoding/binary"
	"errors"
	"math"

	"github.com/klauspost/compress/s2"
)

// SQLite needs many seconds to search the texts of a million plain rows. So the writer copies the texts of about a thousand rows
// into one compressed value, which a search reads in their place. Its layout is, for each row: n minus low, and the row's texts
// (length, bytes). A search reads the rows themselves if no copy covers them.
//
// A copy begins with withResults, which older hosts read as a row without texts. Their own copies lack it, and lack the results.
//
// A copy is deleted with the first of its rows, so that no payload is kept for longer than its run.
const copiesTable = `
CREATE TABLE IF NOT EXISTS run_texts (
	low   INTEGER PRIMARY KEY,
	high  INTEGER NOT NULL,
	first INTEGER NOT NULL,
	last  INTEGER NOT NULL,
	texts BLOB NOT NULL
) STRICT;
CREATE INDEX IF NOT EXISTS run_texts_span ON run_texts (first, last, high);
`

const withResults = "\x00\x00"

var errEarlierCopy = errors.New("the copy lacks the results")

// dropEarlierCopies deletes all copies if an older host has made the last one. The writer then makes them again.
func (s *store) dropEarlierCopies(ctx context.Context) error {
	var last []byte
	err := s.write.QueryRowContext(ctx, "SELECT (SELECT texts FROM run_texts ORDER BY low DESC LIMIT 1)").Scan(&last)
	if err != nil || last == nil {
		return err
	}
	if texts, damage := inflate(nil, last); damage != nil || !bytes.HasPrefix(texts, []byte(withResults)) {
		_, err = s.write.ExecContext(ctx, "DELETE FROM run_texts")
	}
	return err
}

// dropStaleCopies removes each copy that begins before the oldest row. That also finds the copies of rows that an older host has
// deleted, which does not know this table, because all hosts delete the oldest rows first.
const dropStaleCopies = "DELETE FROM run_texts WHERE first < (SELECT coalesce(min(finished), 9223372036854775807) FROM runs)"

// copyTexts makes one copy if enough rows have none, and reports whether it did.
func (s *store) copyTexts(ctx context.Context) (made bool, err error) {
	if !s.copiesChecked {
		if err := s.dropEarlierCopies(ctx); err != nil {
			return false, err
		}
		s.copiesChecked = true
	}
	var covered, newest int64
	err = s.write.QueryRowContext(ctx, `SELECT coalesce((SELECT high FROM run_texts ORDER BY low DESC LIMIT 1), 0),
		coalesce((SELECT max(n) FROM runs), 0)`).Scan(&covered, &newest)
	if s.copiesTried > newest { // the table was emptied, and the numbers have begun again
		s.copiesTried = 0
	}
	if err != nil || newest < max(covered, s.copiesTried)+blockRows {
		return false, err
	}
	c, err := s.readTexts(ctx, covered)
	if err != nil {
		return false, err
	}
	if c.rows < blockRows && len(c.texts) < blockBytes { // the numbers have gaps, or the ledger keeps fewer rows
		s.copiesTried = newest
		return false, nil
	}
	_, err = s.write.ExecContext(ctx, "INSERT INTO run_texts (low, high, first, last, texts) VALUES (?, ?, ?, ?, ?)",
		c.low, c.high, c.first, c.last, s2.Encode(nil, c.texts))
	return err == nil, err
}

// span is the plain rows whose n is from low to high. They have finished between first and last.
type span struct{ low, high, first, last int64 }

// textCopy is a row of run_texts before its compression.
type textCopy struct {
	span
	rows  int
	texts []byte
}

func (s *store) readTexts(ctx context.Context, after int64) (c textCopy, err error) {
	rows, err := s.write.QueryContext(ctx, `SELECT n, finished, concat(id, key, error, customer, awaits, name, alias, log, details),
		payload, substr(result, 1, ?) FROM runs WHERE n > ? ORDER BY n LIMIT ?`, searchedResult, after, blockRows)
	if err != nil {
		return c, err
	}
	defer rows.Close()
	c.first = math.MaxInt64
	c.texts = []byte(withResults)
	for len(c.texts) < blockBytes && rows.Next() {
		var finished int64
		var texts, payload, result sql.RawBytes
		if err := rows.Scan(&c.high, &finished, &texts, &payload, &result); err != nil {
			return c, err
		}
		if c.rows == 0 {
			c.low = c.high
		}
		c.rows++
		c.first = min(c.first, finished)
		c.last = max(c.last, finished)
		c.texts = binary.AppendUvarint(c.texts, uint64(c.high-c.low))
		c.texts = binary.AppendUvarint(c.texts, uint64(len(texts)+len(payload)+len(result)))
		c.texts = append(append(append(c.texts, texts...), payload...), result...)
	}
	return c, rows.Err()
}

// candidates returns the n of each row in a copy that may have the query. It overwrites texts.
func (q *query) candidates(low int64, texts []byte) (list []int64, err error) {
	texts, current := bytes.CutPrefix(texts, []byte(withResults))
	if !current {
		return nil, errEarlierCopy
	}
	for d := (decoder{b: texts}); len(d.b) > 0; {
		n := low + int64(d.uvarint())
		text := d.bytes(d.uvarint())
		if d.err != nil {
			return nil, d.err
		}
		if q.MayOccurIn(text) {
			list = append(list, n)
		}
	}
	return list, nil
}
