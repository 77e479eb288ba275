// Package guestsql runs SQL statements on the handler's PostgreSQL database, without a driver:
//
//	var price int
//	err := guestsql.QueryRow("SELECT price FROM products WHERE name = $1", name).Scan(&price)
//
// The host's configuration must give the handler a database. Otherwise the error is [guesthand.ErrNotGranted], as it is
// in a test with guesthandtest, which has no database. For pgx, database/sql and GORM, see package guestdb.
//
// All goroutines share one connection, and stand still during a statement. For a transaction, run the statements BEGIN
// and COMMIT.
//
// # Values
//
//	PostgreSQL                       Go
//	NULL                             nil
//	boolean                          bool
//	smallint, integer, bigint        int64
//	real, double precision           float64
//	bytea                            []byte
//	json, jsonb                      json.RawMessage
//	timestamp, timestamptz, date     time.Time in UTC; a string outside the years 1 to 9999
//	arrays of these and of strings   []any
//	numeric, uuid and all others     string
//
// [Row.Values] returns these, and arguments may be these. Arguments and the targets of [Row.Scan] may also be other
// kinds of numbers, pointers, slices for arrays, and maps and structs for JSON. So may types with the methods of
// database/sql (Value, Scan) or of encoding (MarshalText, UnmarshalText). A time.Duration is sent as an interval.
package guestsql

import (
	"errors"
	"fmt"
	"runtime"

	guesthand "github.com/guesthand/guesthand/abi/guest/go"
)

// Result is the answer to a statement.
type Result struct {
	Columns  []string
	Rows     []Row
	Affected int64 // the rows that the statement has written or returned
}

// Error is an error that the database reports. Find it with [errors.As].
type Error struct {
	Code       string // the SQLSTATE, such as 23505 for a unique violation
	Message    string
	Detail     string
	Constraint string
}

func (e *Error) Error() string { return e.Message + " (SQLSTATE " + e.Code + ")" }

// ErrNoRows is the error of a row from [QueryRow] if the statement returned none.
var ErrNoRows = errors.New("the statement returned no rows")

// Query runs one statement and returns all its rows. The arguments stand for $1, $2 and so on.
func Query(statement string, args ...any) (*Result, error) {
	request, err := encodeRequest(statement, args)
	if err != nil {
		return nil, err
	}
	r, err := exchange(request)
	if errors.Is(err, errCopy) { // the connection waits for data
		r, err = exchange(refuseCopy())
	}
	return r, err
}

// QueryRow is like [Query], but returns only the first row. The row's methods return the error, or [ErrNoRows].
func QueryRow(statement string, args ...any) Row {
	r, err := Query(statement, args...)
	switch {
	case err != nil:
		return Row{err: err}
	case len(r.Rows) == 0:
		return Row{err: ErrNoRows}
	}
	return r.Rows[0]
}

// Exec is like [Query], but returns only the number of affected rows.
func Exec(statement string, args ...any) (affected int64, err error) {
	r, err := Query(statement, args...)
	if err != nil {
		return 0, err
	}
	return r.Affected, nil
}

// connection is this package's connection to the handler's database. Package guestdb counts its own from 1.
const connection = "/0"

func exchange(request []byte) (*Result, error) {
	answer, err := guesthand.Call("sql_send", connection, request, 0)
	switch {
	case err == nil:
		return decodeAnswer(answer)
	case runtime.GOARCH != "wasm" && errors.Is(err, guesthand.ErrNotGranted):
		return nil, fmt.Errorf("%w: guesthandtest has no database; run the module with `guesthand test`", err)
	}
	return nil, err
}

// Row is a row of a result.
type Row struct {
	columns []column
	fields  [][]byte // as text; nil for NULL
	err     error
}

type column struct {
	name string
	oid  uint32 // of its type
}

// Scan stores the row's values through pointers, one for each column. NULL needs a target that can be nil, or one such
// as sql.NullString. A number that does not fit its target is an error.
func (r Row) Scan(targets ...any) error {
	if r.err != nil {
		return r.err
	}
	if len(targets) != len(r.fields) {
		return fmt.Errorf("the row has %d columns, but Scan got %d targets", len(r.fields), len(targets))
	}
	for i, target := range targets {
		if err := scan(r.columns[i].oid, r.fields[i], target); err != nil {
			return fmt.Errorf("scan column %s: %w", r.columns[i].name, err)
		}
	}
	return nil
}

// Values returns the row's values, with the types that the package's comment lists.
func (r Row) Values() ([]any, error) {
	values := make([]any, len(r.fields))
	targets := make([]any, len(values))
	for i := range values {
		targets[i] = &values[i]
	}
	if err := r.Scan(targets...); err != nil {
		return nil, err
	}
	return values, nil
}
