package ledger

import (
	"context"
	"database/sql"
	"encoding/json"
	"fmt"
)

// Adding to the history takes several statements for each job, which is too slow for each batch. So a batch stores its
// counts as one row of the table unsummed, in its own transaction. A crash then loses both or neither.

// unsummedPeriod is an element of the JSON array in such a row.
type unsummedPeriod struct {
	Minute int64  `json:"minute"` // Unix seconds
	Queue  string `json:"queue"`
	Job    string `json:"job"`
	counts
}

func addUnsummed(ctx context.Context, tx *sql.Tx, b batch) error {
	var m minutes
	m.add(b)
	list := make([]unsummedPeriod, 0, len(m.periods))
	for key, c := range m.periods {
		list = append(list, unsummedPeriod{key.minute, key.queue, key.job, *c})
	}
	text, err := json.Marshal(list)
	if err != nil {
		return err
	}
	_, err = tx.ExecContext(ctx, "INSERT INTO unsummed (periods) VALUES (?)", string(text))
	return err
}

// takeUnsummed empties the table and returns its counts.
func takeUnsummed(ctx context.Context, tx *sql.Tx) (m minutes, err error) {
	rows, err := tx.QueryContext(ctx, "SELECT periods FROM unsummed")
	if err != nil {
		return m, err
	}
	defer rows.Close()
	for rows.Next() {
		var text []byte
		var list []unsummedPeriod
		if err := rows.Scan(&text); err != nil {
			return m, err
		}
		if err := json.Unmarshal(text, &list); err != nil {
			return m, fmt.Errorf("table unsummed: %w", err)
		}
		for _, p := range list {
			m.counts(periodKey{p.Minute, p.Queue, p.Job}).add(&p.counts)
		}
	}
	if err := rows.Err(); err != nil || len(m.periods) == 0 {
		return m, err
	}
	_, err = tx.ExecContext(ctx, "DELETE FROM unsummed")
	return m, err
}
