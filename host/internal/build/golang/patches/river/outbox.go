//go:build ignore

package river

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/riverqueue/river/riverdriver"
	"github.com/riverqueue/river/rivertype"

	guesthand "github.com/guesthand/guesthand/abi/guest/go"
	"github.com/guesthand/guesthand/host/internal/build/golang/queueing"
)

// A job from InsertTx must run if and only if its transaction commits. So the job is first stored as a row of river_job, in
// a state that River's workers ignore. These rows form an outbox. A sweep sends the committed rows as messages, and then
// deletes them. It runs often after an insert, and seldom otherwise, for the rows of instances that have crashed. A job that
// returns sends the rest of its rows itself, so that its success covers them.

const (
	outboxKind  = "guesthand_outbox"
	outboxBatch = 500
	// After an insert, the pause between two sweeps grows from the first of these values to the last.
	firstSweep = 50 * time.Millisecond
	lastSweep  = 10 * time.Second
	// busySweep is the longest pause while the inserting job still runs, and so may commit at any time.
	busySweep = time.Second
)

// outboxEntry is the content of the column args in a row of the outbox.
type outboxEntry struct {
	Owner string // the id of the message whose run has inserted the row, or ""
	Job   hostedJob
}

var (
	outboxPlaces []string      // the databases of the started clients
	outboxClient *Config       // the configuration of the latest client that has passed checkPlace
	outboxTables []string      // the table river_job of each schema in use
	outboxUser   *queueing.Run // the latest run that has stored a job
	outboxWake   = make(chan struct{}, 1)
)

func outboxTable(c *Config) string {
	if c.Schema == "" {
		return "river_job"
	}
	return `"` + c.Schema + `".river_job` // River has validated the name
}

func useOutboxTable(c *Config) {
	table := outboxTable(c)
	if !slices.Contains(outboxTables, table) {
		outboxTables = append(outboxTables, table)
	}
}

// selectPlace is a query that identifies a database and its default schema. Its result stays the same after a failover.
const selectPlace = `SELECT (SELECT concat_ws(' ', oid, datname, current_schema()) FROM pg_database WHERE datname = current_database())`

// checkPlace refuses a transaction on a database that no started client uses, because no sweep would ever send the rows that
// it inserts.
func checkPlace(ctx context.Context, c *Config, tx riverdriver.ExecutorTx) error {
	starting := len(outboxPlaces) == 0 && queueing.Current == nil
	if starting || c == outboxClient {
		return nil
	}
	var place string
	if err := tx.QueryRow(ctx, selectPlace).Scan(&place); err != nil {
		return err
	}
	if !slices.Contains(outboxPlaces, place) {
		return queueing.Refuse("InsertTx needs a started River client with the same database and search_path; start one, or use Insert")
	}
	outboxClient = c
	return nil
}

// storeJobs inserts an outbox row for each job, except for jobs that are already known to be duplicates.
func storeJobs(ctx context.Context, c *Config, jobs []hostedJob, insert insertFunc) ([]*rivertype.JobInsertResult, error) {
	results := make([]*rivertype.JobInsertResult, len(jobs))
	var rows []*riverdriver.JobInsertFastParams
	var places []int // for each row, the index of its job in jobs
	for i, job := range jobs {
		row, holder, err := outboxRow(job)
		if err != nil {
			return nil, err
		}
		results[i] = job.result(holder)
		if row != nil {
			rows = append(rows, row)
			places = append(places, i)
		}
	}
	if len(rows) == 0 {
		return results, nil
	}
	stored, err := insert(ctx, rows)
	if err != nil {
		return nil, err
	}
	for i, row := range stored {
		if row != nil && row.UniqueSkippedAsDuplicate { // River's fast inserts return no rows
			var first outboxEntry
			if err := json.Unmarshal(row.Job.EncodedArgs, &first); err != nil {
				return nil, err
			}
			results[places[i]] = first.Job.result(first.Job.Options.token())
		}
	}
	useOutboxTable(c)
	outboxUser = queueing.Current
	if !queueing.InTransaction() { // otherwise the rows are deleted before the host commits
		select {
		case outboxWake <- struct{}{}:
		default:
		}
	}
	return results, nil
}

// outboxRow returns the outbox row for a job. If the job duplicates another job, outboxRow returns that job's token instead.
// A sweep takes a row only after the row's scheduled_at.
func outboxRow(job hostedJob) (row *riverdriver.JobInsertFastParams, holder string, err error) {
	entry := outboxEntry{Job: job}
	due := time.Now()
	if r := queueing.Current; r != nil {
		entry.Owner = r.ID()
	}
	row = &riverdriver.JobInsertFastParams{
		Kind: outboxKind, Queue: outboxKind, State: rivertype.JobStatePending, ScheduledAt: &due,
		MaxAttempts: 1, Priority: PriorityDefault, Metadata: []byte("{}"), Tags: []string{},
	}
	key := job.Options.UniqueKey
	if key != nil {
		if holder, err := queueing.Holder(string(key)); holder != "" || err != nil {
			return nil, holder, err
		}
		// The prefix keeps River's old rows, which nothing cleans up any more, from counting as duplicates.
		row.UniqueKey = append([]byte(outboxKind), key...)
		row.UniqueStates = job.Options.UniqueStates
	}
	row.EncodedArgs, err = json.Marshal(entry)
	return row, "", err
}

type hostedOutbox struct{ exec riverdriver.Executor }

// openOutbox prepares the outbox of a client. It also warns about code inside the database that inserts River's jobs.
func openOutbox(ctx context.Context, exec riverdriver.Executor, c *Config) (*hostedOutbox, error) {
	var exists bool
	var place, producers string
	err := exec.QueryRow(ctx, selectPlace+`, to_regclass($1) IS NOT NULL, coalesce(string_agg(proname, ', '), '') FROM pg_proc
		WHERE prosrc ~* 'insert\s+into\s+\S*\mriver_job\M'`, outboxTable(c)).Scan(&place, &exists, &producers)
	if err != nil {
		return nil, fmt.Errorf("connect to the database: %w", err)
	}
	outboxPlaces = append(outboxPlaces, place)
	if exists {
		useOutboxTable(c)
	}
	if producers != "" {
		queueing.WarnOnce("these SQL functions insert into river_job, which the host does not read; " +
			"let them insert into guesthand.messages: " + producers)
	}
	return &hostedOutbox{exec}, nil
}

// sendOwn sends the outbox rows that a run has inserted.
func (o *hostedOutbox) sendOwn(ctx context.Context, r *queueing.Run) error {
	if outboxUser != r {
		return nil
	}
	err := o.send(ctx, `args->>'Owner' = $2`, r.ID())
	if err == nil || queueing.InTransaction() { // the host then commits the rows' deletion together with the messages
		return err
	}
	if errors.Is(err, guesthand.ErrNotGranted) {
		return queueing.Refuse(fmt.Sprintf("inserted jobs wait in river_job until the handler's send allows them: %v", err))
	}
	warnOfOutbox(err)
	return nil
}

func warnOfOutbox(err error) {
	guesthand.Logf(guesthand.LevelWarn, "inserted jobs wait in river_job for another try: %v", err)
}

// sweep sends the rows that are due at intervals, until ctx ends.
func (o *hostedOutbox) sweep(ctx context.Context) {
	for pause := firstSweep; ; pause = min(2*pause, lastSweep) {
		if outboxUser != nil && outboxUser == queueing.Current && !queueing.InTransaction() {
			pause = min(pause, busySweep)
		}
		select {
		case <-ctx.Done():
			return
		case <-outboxWake:
			pause = firstSweep
			time.Sleep(pause) // the insert is not committed yet
		case <-time.After(pause):
		}
		if err := o.send(context.WithoutCancel(ctx), `scheduled_at <= $2`, time.Now()); err != nil {
			warnOfOutbox(err)
		}
	}
}

// send sends the outbox rows that meet an SQL condition. A row that cannot be sent stays in the table, and does not hold up
// the other rows.
func (o *hostedOutbox) send(ctx context.Context, condition string, value any) error {
	pass := outboxPass{condition: condition, value: value}
	for _, table := range outboxTables {
		pass.after = 0
		for more := true; more; {
			tx, err := o.exec.Begin(ctx)
			if err != nil {
				return err
			}
			if more, err = pass.next(ctx, tx, table); err != nil {
				return errors.Join(err, tx.Rollback(ctx))
			}
			if err := tx.Commit(ctx); err != nil {
				return err
			}
		}
	}
	return pass.unsent
}

type outboxPass struct {
	condition string
	value     any   // the value of the parameter $2 in the condition
	after     int64 // the id of the last row that was read
	unsent    error
}

// next sends and deletes one batch of rows. It exchanges rows and ids with the database as JSON, because all of River's
// drivers can pass JSON.
func (p *outboxPass) next(ctx context.Context, tx riverdriver.ExecutorTx, table string) (more bool, err error) {
	query := fmt.Sprintf(`SELECT coalesce(json_agg(r ORDER BY id), '[]')::text FROM (SELECT id, args FROM %s
		WHERE state = 'pending' AND queue = '%s' AND id > $1 AND %s ORDER BY id LIMIT %d FOR UPDATE SKIP LOCKED) r`,
		table, outboxKind, p.condition, outboxBatch)
	var text []byte
	if err := tx.QueryRow(ctx, query, p.after, p.value).Scan(&text); err != nil {
		return false, err
	}
	var rows []struct {
		ID   int64
		Args outboxEntry
	}
	if err := json.Unmarshal(text, &rows); err != nil || len(rows) == 0 {
		return false, err
	}
	sent := []int64{}
	for _, row := range rows {
		p.after = row.ID
		if _, err := queueing.Send(row.Args.Job.message()); err != nil {
			p.unsent = err
			continue
		}
		sent = append(sent, row.ID)
	}
	ids, err := json.Marshal(sent)
	if err != nil {
		return false, err
	}
	err = tx.Exec(ctx, `DELETE FROM `+table+` WHERE id = ANY (ARRAY(SELECT json_array_elements_text($1::text::json)::bigint))`, string(ids))
	return len(rows) == outboxBatch, err
}
