package pghistory

import (
	"context"
	"fmt"
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/jackc/pgx/v5"

	"github.com/guesthand/guesthand/host/internal/ledger"
)

// This file bounds the texts that a plan's customer adds in an hour, on all hosts together.

// textsTable needs no new format, because older hosts can ignore it. A host makes it if it is not there.
const textsTable = `
-- How many bytes of texts a customer has added in an hour, and when its runs have lost theirs.
CREATE TABLE IF NOT EXISTS {schema}.texts (
	hour      timestamptz NOT NULL,
	customer  text COLLATE "C" NOT NULL,
	bytes     bigint NOT NULL,
	first_cut timestamptz,
	last_cut  timestamptz,
	PRIMARY KEY (hour, customer)
);
`

// keptText is how many bytes of its error, and of the names of its headers, a run keeps when it loses its texts.
const keptText = 200

// forgetTexts deletes the accounts of a customer.
func (s *Store) forgetTexts(ctx context.Context, customer string) error {
	return s.write(ctx, func(ctx context.Context, tx pgx.Tx) error {
		if has, err := s.hasTable(ctx, tx, "texts"); !has || err != nil {
			return err
		}
		return s.deleteIfAny(ctx, tx, " FROM {schema}.texts WHERE customer = $1", name(customer))
	})
}

// textBytes returns about how many bytes dropTexts would save. Bytes that are not valid text are stored twice. Links do not count: a tree
// needs them, and each stands for another run.
func textBytes(r *ledger.Row) (int64, error) {
	stored := func(b []byte) int {
		text, exact := textAndBytes(b)
		return len(text) + len(exact)
	}
	details, err := (&ledger.Row{Message: r.Message}).Details()
	n := len(r.Log) + max(0, len(r.Error)-keptText) + stored(r.Result) + len(details)
	if r.Message != nil {
		n += stored(r.Message.Payload)
	}
	return int64(n), err
}

func dropTexts(r *ledger.Row) {
	r.Log, r.Result = "", nil
	if m := r.Message; m != nil { // it is not whole and names its headers, so that resend asks for what it lacks
		r.Message = &ledger.Message{Size: m.Size, Withheld: firstNames(append(slices.Sorted(maps.Keys(m.Headers)), m.Withheld...))}
	}
	if len(r.Error) > keptText {
		r.Error = strings.ToValidUTF8(r.Error[:keptText], "") + "..."
	}
}

// firstNames puts one name in the place of those beyond keptText.
func firstNames(all []string) []string {
	size := 0
	for i, name := range all {
		if size += len(name); size > keptText {
			return append(all[:i], fmt.Sprintf("%d-more", len(all)-i))
		}
	}
	return all
}

// account is a row of texts.
type account struct {
	Hour     time.Time `json:"hour"`
	Customer string    `json:"customer"`
	Bytes    int64     `json:"bytes"`
	FirstCut time.Time `json:"first_cut,omitzero"`
	LastCut  time.Time `json:"last_cut,omitzero"`

	runs []limitedRun
}

type limitedRun struct {
	*ledger.Row
	bytes, maximum int64
}

// limitTexts takes the texts out of the rows that are beyond Options.Texts.
func (s *Store) limitTexts(ctx context.Context, tx pgx.Tx, rows []ledger.Row) error {
	accounts, err := s.accountsOf(rows)
	if len(accounts) == 0 {
		return err
	}
	if err := s.makeTable(ctx, tx, "texts", textsTable); err != nil {
		return err
	}
	const given = "jsonb_to_recordset($1) AS a (hour timestamptz, customer text, bytes bigint, first_cut timestamptz, last_cut timestamptz)"
	// This locks the rows in the same order on each host, and answers in the order of accounts.
	found, err := tx.Query(ctx, s.sql(`WITH locked AS (INSERT INTO {schema}.texts AS old (hour, customer, bytes) SELECT hour, customer, 0 FROM `+given+`
		ORDER BY hour, customer ON CONFLICT (hour, customer) DO UPDATE SET bytes = old.bytes RETURNING hour, customer, bytes)
		SELECT locked.bytes FROM jsonb_array_elements($1) WITH ORDINALITY AS e (a, n)
		JOIN locked ON hour = (a ->> 'hour')::timestamptz AND customer = a ->> 'customer' ORDER BY n`), accounts)
	if err != nil {
		return err
	}
	used, err := pgx.CollectRows(found, pgx.RowTo[int64])
	if err != nil {
		return err
	}
	for i, a := range accounts {
		a.spend(used[i])
	}
	_, err = tx.Exec(ctx, s.sql(`UPDATE {schema}.texts AS t SET bytes = a.bytes, first_cut = least(t.first_cut, a.first_cut),
		last_cut = greatest(t.last_cut, a.last_cut) FROM `+given+" WHERE t.hour = a.hour AND t.customer = a.customer"), accounts)
	return err
}

func (s *Store) accountsOf(rows []ledger.Row) (all []*account, err error) {
	type key struct {
		hour     time.Time
		customer string
	}
	known := map[key]*account{}
	for i := 0; i < len(rows) && s.o.Texts != nil; i++ {
		r := &rows[i]
		maximum, limited := s.o.Texts(r)
		if !limited {
			continue
		}
		bytes, err := textBytes(r)
		if err != nil {
			return nil, err
		}
		if bytes > 0 {
			k := key{r.Finished.UTC().Truncate(time.Hour), r.Customer}
			if known[k] == nil {
				known[k] = &account{Hour: k.hour, Customer: k.customer}
				all = append(all, known[k])
			}
			known[k].runs = append(known[k].runs, limitedRun{r, bytes, maximum})
		}
	}
	return all, nil
}

func (a *account) spend(used int64) {
	a.Bytes = used
	for _, r := range a.runs {
		if a.Bytes+r.bytes <= r.maximum {
			a.Bytes += r.bytes
			continue
		}
		dropTexts(r.Row)
		at := r.Finished.Truncate(time.Microsecond)
		if a.FirstCut.IsZero() || at.Before(a.FirstCut) {
			a.FirstCut = at
		}
		if at.After(a.LastCut) {
			a.LastCut = at
		}
	}
}

// Textless returns the first and the last time at which runs of some customers have lost their texts, in the hours that a period
// touches. Both are zero if no run has. Nil customers mean all, and a zero before is no limit.
func (s *Store) Textless(ctx context.Context, customers []string, since, before time.Time) (from, until time.Time, err error) {
	var q conditions
	q.timed("hour >= ?", since.UTC().Truncate(time.Hour))
	q.where("last_cut >= ?", since)
	q.timed("first_cut <= ?", before)
	if customers != nil {
		q.where("customer = ANY (?)", customers)
	}
	var first, last *time.Time
	err = s.read(ctx, listTime, func(ctx context.Context, tx pgx.Tx) error {
		if has, err := s.hasTable(ctx, tx, "texts"); !has || err != nil {
			return err
		}
		return tx.QueryRow(ctx, s.sql("SELECT min(first_cut), max(last_cut) FROM {schema}.texts")+q.clause(), q.args...).Scan(&first, &last)
	})
	if err != nil || first == nil {
		return from, until, err
	}
	return *first, *last, nil
}
