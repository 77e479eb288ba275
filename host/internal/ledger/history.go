package ledger

import (
	"context"
	"database/sql"
	"encoding/json"
	"errors"
	"fmt"
	"maps"
	"math"
	"slices"
	"time"

	"github.com/guesthand/guesthand/host/internal/base/chans"
)

// The history counts what ended in each minute of the last day and in each hour of the last month. It stays when the
// rows of the runs are deleted. The writer stores the counts of each batch with it, and sums them up every few seconds.

// historyTables are created in every file that a host opens. Versions of guesthand that do not know them ignore them.
// Times are Unix seconds. A row without queue and job has the sum of all.
const historyTables = `
CREATE TABLE IF NOT EXISTS history (
	step   INTEGER NOT NULL,
	queue  TEXT NOT NULL,
	job    TEXT NOT NULL,
	time   INTEGER NOT NULL,
	counts TEXT NOT NULL,
	PRIMARY KEY (step, queue, job, time)
) STRICT, WITHOUT ROWID;
CREATE INDEX IF NOT EXISTS history_time ON history (step, time);
CREATE TABLE IF NOT EXISTS unsummed (periods TEXT NOT NULL) STRICT;
CREATE TABLE IF NOT EXISTS versions (
	job    TEXT NOT NULL,
	loaded INTEGER NOT NULL,
	digest TEXT NOT NULL,
	PRIMARY KEY (job, loaded)
) STRICT, WITHOUT ROWID;
CREATE TABLE IF NOT EXISTS origins (
	cause    TEXT PRIMARY KEY,
	began    INTEGER NOT NULL,
	digest   TEXT NOT NULL,
	replayed INTEGER NOT NULL
) STRICT, WITHOUT ROWID;
`

// The steps of the history, and how long each is kept.
const (
	Minute = time.Minute
	Hour   = time.Hour

	keepMinutes = 24 * time.Hour
	keepHours   = 31 * 24 * time.Hour
)

const (
	// historyEvery is how often the counts are summed up, unless History asks for them.
	historyEvery = 10 * time.Second
	pruneEvery   = 10 * time.Minute
	// maxPeriods is the most periods that are collected between two writes, since producers can make up any number of
	// jobs. Runs beyond it only count in the sum of all.
	maxPeriods = 4000
	// historyShare is the part of MaxBytes that the history may use.
	historyShare = 8
	periodSize   = 200 // roughly, bytes
	maxVersions  = 1000
)

// Version is a module that began to serve a job.
type Version struct {
	Job    string    `json:"job"`
	Digest string    `json:"digest"`
	Loaded time.Time `json:"loaded"`
}

// Origin is when the dead letters of a cause began, although they were replayed since.
type Origin struct {
	Cause    string // its id
	Began    time.Time
	Digest   string // of the version that ran then
	Replayed time.Time
}

// counts are the counts of a period, as they are in the file.
type counts struct {
	Outcomes map[string]int `json:"outcomes"`
	Dead     int            `json:"dead"`           // how many messages became dead letters
	Took     map[int]int    `json:"took,omitempty"` // runs by duration, see tookBucket
}

func (c *counts) add(o *counts) {
	if c.Outcomes == nil {
		c.Outcomes = map[string]int{}
	}
	if c.Took == nil { // also if the file has a period in which messages ended without a run
		c.Took = map[int]int{}
	}
	for word, n := range o.Outcomes {
		c.Outcomes[word] += n
	}
	for bucket, n := range o.Took {
		c.Took[bucket] += n
	}
	c.Dead += o.Dead
}

// Durations are counted in buckets. Each ends at the square root of 2 times the end of the one before.
const firstBucket = 50 * time.Microsecond

func tookBucket(d time.Duration) int {
	return max(0, int(math.Ceil(2*math.Log2(float64(d)/float64(firstBucket)))))
}

// quantile returns the duration that a share of the runs did not exceed, in milliseconds.
func (c *counts) quantile(share float64) float64 {
	total := 0
	for _, n := range c.Took {
		total += n
	}
	left := int(math.Ceil(share * float64(total)))
	for _, bucket := range slices.Sorted(maps.Keys(c.Took)) {
		if left -= c.Took[bucket]; left <= 0 {
			return firstBucket.Seconds() * 1000 * math.Exp2(float64(bucket)/2)
		}
	}
	return 0
}

type periodKey struct {
	minute     int64 // Unix seconds
	queue, job string
}

// recent is what the file does not have yet. Only the writer uses it.
type recent struct {
	versions []Version
	origins  []Origin
}

// minutes are counts on their way to the table history.
type minutes struct{ periods map[periodKey]*counts }

func (m *minutes) add(b batch) {
	var last periodKey
	var c *counts // of last, since many rows in a row are from one job
	for _, rows := range [][]Row{b.successes, b.others} {
		for i := range rows {
			row := &rows[i]
			if key := (periodKey{row.Finished.Unix() / 60 * 60, row.Queue, row.Job}); c == nil || key != last {
				last, c = key, m.counts(key)
			}
			if row.Settlement == FellBack { // its outcome had no effect on the message
				c.Outcomes[FellBack]++
			} else {
				c.Outcomes[row.Outcome]++
			}
			if row.Settlement == DeadLettered {
				c.Dead++
			}
			if !row.Started.IsZero() {
				c.Took[tookBucket(row.Finished.Sub(row.Started))]++
			}
		}
	}
}

func (m *minutes) counts(key periodKey) *counts {
	if len(m.periods) >= maxPeriods && m.periods[key] == nil {
		key.queue, key.job = "", ""
	}
	if m.periods == nil {
		m.periods = map[periodKey]*counts{}
	}
	if m.periods[key] == nil {
		m.periods[key] = &counts{Outcomes: map[string]int{}, Took: map[int]int{}}
	}
	return m.periods[key]
}

// withSums returns the counts, and those of all jobs together by minute.
func (m *minutes) withSums() map[periodKey]*counts {
	sums := map[periodKey]*counts{}
	for key, c := range m.periods {
		all := periodKey{minute: key.minute}
		if sums[all] == nil {
			sums[all] = &counts{}
		}
		sums[all].add(c)
		if key != all {
			sums[key] = c
		}
	}
	return sums
}

// Loaded records that a module serves a job from now on.
func (l *Ledger) Loaded(v Version) {
	if l == nil {
		return
	}
	l.mu.Lock()
	defer l.mu.Unlock()
	if len(l.loaded) < maxVersions {
		l.loaded = append(l.loaded, v)
	}
	l.historyWanted.Store(true) // before its first dead letter is shown
	chans.Ring(l.wake)
}

// Replayed records when a cause began, because its dead letters are replayed and will have new times.
func (l *Ledger) Replayed(o Origin) {
	if l == nil {
		return
	}
	l.mu.Lock()
	defer l.mu.Unlock()
	if len(l.origins) < maxVersions {
		l.origins = append(l.origins, o)
	}
	l.historyWanted.Store(true) // before the first of them dies again
	chans.Ring(l.wake)
}

// writeHistory adds the latest minutes to the file, if it is time or if they are wanted.
func (w *writing) writeHistory(ctx context.Context, now time.Time, wanted bool) error {
	if !wanted && now.Sub(w.historyAt) < historyEvery {
		return nil
	}
	w.mu.Lock()
	w.recent.versions = append(w.recent.versions, w.loaded...)
	w.recent.origins = append(w.recent.origins, w.origins...)
	w.loaded, w.origins = nil, nil
	w.mu.Unlock()
	s := w.store.Load()
	if err := s.addHistory(ctx, w.recent); err != nil {
		return err
	}
	w.recent, w.historyAt = recent{}, now
	if now.Sub(w.historyPruned) < pruneEvery {
		return nil
	}
	w.historyPruned = now
	return s.pruneHistory(ctx, now, w.o.MaxBytes)
}

func (s *store) addHistory(ctx context.Context, r recent) error {
	tx, err := s.write.BeginTx(ctx, nil)
	if err != nil {
		return err
	}
	defer tx.Rollback() //nolint:errcheck // does nothing after Commit
	m, err := takeUnsummed(ctx, tx)
	if err != nil {
		return err
	}
	for key, c := range m.withSums() {
		for _, step := range []time.Duration{Minute, Hour} {
			if err := addPeriod(ctx, tx, int64(step.Seconds()), key, c); err != nil {
				return err
			}
		}
	}
	for _, v := range r.versions { // a host that starts loads the same version again
		_, err := tx.ExecContext(ctx, `INSERT OR REPLACE INTO versions (job, loaded, digest) SELECT ?1, ?2, ?3
			WHERE ?3 IS NOT (SELECT digest FROM versions WHERE job = ?1 ORDER BY loaded DESC LIMIT 1)`, v.Job, v.Loaded.Unix(), v.Digest)
		if err != nil {
			return err
		}
	}
	for _, o := range r.origins {
		_, err := tx.ExecContext(ctx, "INSERT OR REPLACE INTO origins (cause, began, digest, replayed) VALUES (?, ?, ?, ?)",
			o.Cause, o.Began.UnixNano(), o.Digest, o.Replayed.UnixNano())
		if err != nil {
			return err
		}
	}
	return tx.Commit()
}

// pruneHistory deletes what is too old, and more if the history is too large: first the minutes of single jobs, then
// their hours, then the sums. Of each, the oldest go first.
func (s *store) pruneHistory(ctx context.Context, now time.Time, maxBytes int64) error {
	minutes, hours := int64(Minute.Seconds()), int64(Hour.Seconds())
	_, err := s.write.ExecContext(ctx, "DELETE FROM history WHERE step = ? AND time < ? OR step = ? AND time < ?",
		minutes, now.Add(-keepMinutes).Unix(), hours, now.Add(-keepHours).Unix())
	if err == nil {
		_, err = s.write.ExecContext(ctx, `DELETE FROM versions WHERE (job, loaded) IN
			(SELECT job, loaded FROM versions ORDER BY loaded DESC LIMIT -1 OFFSET ?)`, maxVersions)
	}
	if err == nil {
		_, err = s.write.ExecContext(ctx, "DELETE FROM origins WHERE replayed < ?", now.Add(-keepHours).UnixNano())
	}
	if err != nil || maxBytes <= 0 {
		return err
	}
	var n int64
	err = s.write.QueryRowContext(ctx, "SELECT count(*) FROM history").Scan(&n)
	if over := n - maxBytes/historyShare/periodSize; err == nil && over > 0 {
		_, err = s.write.ExecContext(ctx, `DELETE FROM history WHERE (step, queue, job, time) IN
			(SELECT step, queue, job, time FROM history ORDER BY queue = '', step, time LIMIT ?)`, over)
	}
	return err
}

func addPeriod(ctx context.Context, tx *sql.Tx, step int64, key periodKey, c *counts) error {
	var all counts
	var text string
	start := key.minute / step * step
	err := tx.QueryRowContext(ctx, "SELECT counts FROM history WHERE step = ? AND queue = ? AND job = ? AND time = ?",
		step, key.queue, key.job, start).Scan(&text)
	if err == nil {
		err = json.Unmarshal([]byte(text), &all)
	}
	if err != nil && !errors.Is(err, sql.ErrNoRows) {
		return err
	}
	all.add(c)
	b, err := json.Marshal(all)
	if err != nil {
		return err
	}
	_, err = tx.ExecContext(ctx, "INSERT OR REPLACE INTO history (step, queue, job, time, counts) VALUES (?, ?, ?, ?, ?)",
		step, key.queue, key.job, start, string(b))
	return err
}

// Versions returns when modules began to serve their jobs, oldest first. An empty job selects all.
func (l *Ledger) Versions(ctx context.Context, job string) ([]Version, error) {
	if l == nil {
		return nil, nil
	}
	rows, err := l.store.Load().read.QueryContext(ctx, "SELECT job, digest, loaded FROM versions WHERE ?1 IN ('', job) ORDER BY loaded", job)
	if err != nil {
		return nil, fmt.Errorf("read ledger: %w", err)
	}
	defer rows.Close()
	var all []Version
	for rows.Next() {
		var v Version
		var loaded int64
		if err := rows.Scan(&v.Job, &v.Digest, &loaded); err != nil {
			return nil, fmt.Errorf("read ledger: %w", err)
		}
		v.Loaded = time.Unix(loaded, 0).UTC()
		all = append(all, v)
	}
	return all, rows.Err()
}

// Origins returns what Replayed recorded, by cause.
func (l *Ledger) Origins(ctx context.Context) (map[string]Origin, error) {
	if l == nil {
		return nil, nil
	}
	s := l.store.Load()
	var known bool // a command may read the file of an earlier version
	if err := s.read.QueryRowContext(ctx, "SELECT count(*) FROM sqlite_master WHERE name = 'origins'").Scan(&known); err != nil || !known {
		return nil, err
	}
	rows, err := s.read.QueryContext(ctx, "SELECT cause, began, digest, replayed FROM origins")
	if err != nil {
		return nil, fmt.Errorf("read ledger: %w", err)
	}
	defer rows.Close()
	all := map[string]Origin{}
	for rows.Next() {
		var o Origin
		var began, replayed int64
		if err := rows.Scan(&o.Cause, &began, &o.Digest, &replayed); err != nil {
			return nil, fmt.Errorf("read ledger: %w", err)
		}
		o.Began, o.Replayed = fromUnixNano(began), fromUnixNano(replayed)
		all[o.Cause] = o
	}
	return all, rows.Err()
}
