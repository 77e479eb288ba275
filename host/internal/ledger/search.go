package ledger

import (
	"cmp"
	"context"
	"encoding/json"
	"math"
	"slices"
	"sync"
)

// This file has the deep search. It reads blocks and copies, the latest first, until no further one can have a row of the result.

// partsAtOnce is how many parts are in memory and are sifted at the same time.
const partsAtOnce = 16

// part is a block, or a copy of the texts of plain rows.
type part struct {
	span       // a block has only last
	n    int64 // of the block; 0 for a copy

	block block
	texts []byte

	// sift sets these.
	rows       []Row   // the block's matching rows
	candidates []int64 // the copy's rows that may match
	err        error
}

// inflated has buffers for compressed columns.
var inflated = sync.Pool{New: func() any { return new([]byte) }}

// search returns the latest rows that match a deep search, and perhaps more.
func (r *reader) search(ctx context.Context) ([]Row, error) {
	parts, err := r.copies(ctx)
	if err != nil {
		return nil, err
	}
	rows, err := r.uncopied(ctx, parts)
	if err != nil {
		return nil, err
	}
	parts = slices.DeleteFunc(parts, func(p part) bool {
		return p.last < unixNano(r.f.Since) || (!r.f.Before.IsZero() && p.first >= r.f.Before.UnixNano())
	})
	err = r.eachBlock(ctx, func(n, last int64) (bool, error) {
		parts = append(parts, part{span: span{last: last}, n: n})
		return true, nil
	})
	if err != nil {
		return nil, err
	}
	slices.SortStableFunc(parts, func(a, b part) int { return cmp.Compare(b.last, a.last) })
	// A frequent text fills the result with the first parts, so begin with few.
	for size := 2; len(parts) > 0 && !r.enough(&rows, parts[0].last); size = min(2*size, partsAtOnce) {
		next := parts[:min(size, len(parts))]
		parts = parts[len(next):]
		found, err := r.searchParts(ctx, next)
		if err != nil {
			return nil, err
		}
		rows = append(rows, found...)
		clear(next)
	}
	return rows, nil
}

// copies returns all copies in the order of their rows, without their texts.
func (r *reader) copies(ctx context.Context) (all []part, err error) {
	if !r.store.hasDetails {
		return nil, nil
	}
	// The index has all of these columns, so that no text is read.
	list, err := r.tx.QueryContext(ctx, `SELECT low, high, first, last FROM run_texts INDEXED BY run_texts_span
		WHERE first >= (SELECT min(finished) FROM runs) ORDER BY +low`)
	if err != nil {
		return nil, err
	}
	defer list.Close()
	for list.Next() {
		var p part
		if err := list.Scan(&p.low, &p.high, &p.first, &p.last); err != nil {
			return nil, err
		}
		all = append(all, p)
	}
	return all, list.Err()
}

// uncopied returns the matching plain rows that no copy covers.
func (r *reader) uncopied(ctx context.Context, copies []part) (rows []Row, err error) {
	var covered int64
	for _, next := range append(slices.Clip(copies), part{span: span{low: math.MaxInt64}}) {
		if next.low > covered+1 {
			found, err := r.among(ctx, "n > ? AND n < ?", covered, next.low)
			if err != nil {
				return nil, err
			}
			rows = append(rows, found...)
		}
		covered = next.high
	}
	return rows, nil
}

// among returns the latest matching rows among the plain rows that a condition on n selects.
func (r *reader) among(ctx context.Context, condition string, conditionArgs ...any) (rows []Row, err error) {
	f := r.f
	f.Text = ""
	if r.floor > unixNano(f.Since) {
		f.Since = fromUnixNano(r.floor)
	}
	where, args := conditions(f)
	if where == "" {
		where = " WHERE TRUE"
	}
	err = r.eachPlain(ctx, " NOT INDEXED"+where+" AND "+condition+" ORDER BY n DESC", append(args, conditionArgs...), func(row Row) {
		if !r.enough(&rows, unixNano(row.Finished)) && r.query.finds(&row) {
			rows = append(rows, r.f.listed(row))
		}
	})
	return rows, err
}

// searchParts reads parts one after another, and meanwhile sifts them on all processors.
func (r *reader) searchParts(ctx context.Context, parts []part) (rows []Row, err error) {
	var sifting sync.WaitGroup
	for i := 0; i < len(parts) && err == nil; i++ {
		p := &parts[i]
		if p.n != 0 {
			p.block, err = r.readBlock(ctx, p.n, true, true)
		} else {
			err = r.tx.QueryRowContext(ctx, "SELECT texts FROM run_texts WHERE low = ?", p.low).Scan(&p.texts)
		}
		if err == nil {
			sifting.Go(func() { p.err = r.sift(p) })
		}
	}
	sifting.Wait()
	if err != nil {
		return nil, err
	}
	for _, p := range parts {
		switch {
		case p.err != nil && p.n != 0:
			r.noteDamage(p.n, p.err)
		case p.err != nil: // a damaged or earlier copy loses nothing
			p.rows, err = r.among(ctx, "n BETWEEN ? AND ?", p.low, p.high)
		case len(p.candidates) > 0:
			var list []byte
			if list, err = json.Marshal(p.candidates); err == nil {
				p.rows, err = r.among(ctx, "n IN (SELECT value FROM json_each(?))", string(list))
			}
		}
		if err != nil {
			return nil, err
		}
		rows = append(rows, p.rows...)
	}
	return rows, nil
}

// sift does the work on a part that needs no database.
func (r *reader) sift(p *part) (err error) {
	buffer := inflated.Get().(*[]byte)
	defer inflated.Put(buffer)
	if p.n == 0 {
		if *buffer, err = inflate(*buffer, p.texts); err == nil {
			p.candidates, err = r.query.candidates(p.low, *buffer)
		}
		return err
	}
	*buffer = append((*buffer)[:0], p.block.rows...)
	may := r.query.MayOccurIn(*buffer)
	for _, column := range [][]byte{p.block.logs, p.block.details} {
		if !may && column != nil {
			if *buffer, err = inflate(*buffer, column); err != nil {
				return err
			}
			may = r.query.MayOccurIn(*buffer)
		}
	}
	if may {
		p.rows, err = r.matching(p.block)
	}
	return err
}
