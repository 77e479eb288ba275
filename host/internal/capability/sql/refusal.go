package sql

import (
	"fmt"
	"strings"

	"github.com/jackc/pgx/v5/pgconn"

	"github.com/guesthand/guesthand/abi"
	"github.com/guesthand/guesthand/host/internal/capability/sql/statement"
)

// refusal says that the host cannot do what a server would. It ends the run: a guest that got an error could catch it, and
// succeed without its writes.
type refusal struct {
	text  string
	retry bool
}

func (r *refusal) Error() string { return r.text }

// refuse returns a refusal that each attempt would get.
func refuse(format string, args ...any) error { return &refusal{text: fmt.Sprintf(format, args...)} }

// clash returns a refusal that depends on timing.
func clash(text string) error { return &refusal{text: text, retry: true} }

func (r *refusal) end(text string) abi.End {
	outcome := abi.Outcome{Kind: abi.Permanent, Code: abi.CodePermanent, Text: text}
	if r.retry {
		outcome.Kind, outcome.Code = abi.Retry, abi.CodeRetry
	}
	return abi.End{Cause: abi.Returned, Outcome: outcome, Text: text}
}

// admitted returns the works before the first one that check refuses. If there is none, it returns the refusal.
func admitted(works []*work, check func(*work) error) ([]*work, error) {
	for i, w := range works {
		if w.describe {
			continue
		}
		switch err := check(w); {
		case err != nil && i == 0:
			return nil, err
		case err != nil:
			return works[:i], nil
		}
	}
	return works, nil
}

// inNoMode refuses what works in no mode.
func inNoMode(w *work) error {
	switch w.Kind {
	case statement.Listen:
		return refuse("LISTEN does not work, because a connection lasts for one message; send a message instead")
	case statement.TwoPhase:
		return refuse("prepared transactions do not work; transaction = true commits writes and messages together")
	}
	return nil
}

// check refuses a statement that would mean something else in the run's transaction.
func (t *transaction) check(c *client, w *work) error {
	level := max(t.grant.isolation, statement.ReadCommitted)
	switch k := w.Kind; {
	case w.Name == unit:
		return refuse("the name %s is the host's; use another", unit)
	case k == statement.SetCharacteristics && (w.Isolation > level || w.ReadOnly),
		k == statement.Set && w.Verb == "SET" && strings.HasPrefix(w.Name, "default_transaction_"):
		return refuse("the defaults for transactions cannot change, because the run has only one; " +
			"set sql.isolation in config.toml, or name the modes in BEGIN")
	case w.Locks && t.visit.Durable:
		return errLockInStep
	case w.AsksSequence() && t.writer != nil && t.writer != c && c.hasActed:
		return clash("currval and lastval may have the value of another connection, because with transaction = true all share one " +
			"session; use RETURNING, or put both statements into a transaction")
	case t.overtaken(c, w):
		return clash("another connection of this run has written since this transaction has read, and with transaction = true " +
			"they are not isolated from each other; use one connection, or do one after the other")
	}
	for _, config := range w.Configs {
		if _, _, _, known := w.config(config); !known {
			return refuse("the host must repeat a set_config that outlasts its transaction, so it needs " +
				"constants or parameters, and no FROM, WHERE or CASE; pass true as the third one, or use SET")
		}
	}
	return inNoMode(w)
}

var errLockInStep = refuse("a session's advisory lock would end with the step of a durable run; use pg_advisory_xact_lock")

// SQLSTATE codes of errors that the run's transaction can cause.
const (
	codeCannotCommit = "2D000"
	codeDeadlock     = "40P01"
	codeNoLockMemory = "53200"
	codeNewEnumValue = "55P04"
)

// blame returns an error if a statement has failed only because the guest's transactions are not the server's.
func (t *transaction) blame(c *client, w *work) error {
	e := w.result.err
	if e == nil || w.refusal != nil {
		return nil
	}
	alone := !c.open() && w.Kind != statement.DiscardAll // pools close a connection that they cannot discard
	switch {
	case e.Code == codeSerialization, // the guest would try again with the same snapshot
		t.carries && (e.Code == codeDeadlock || e.Code == codeNoLockMemory): // or with the same locks
		return pgconn.ErrorResponseToPgError(e)
	case alone && (e.Code == codeActive || e.Code == codeCannotCommit), t.carries && e.Code == codeNewEnumValue:
		return refuse("%s, because with transaction = true only the host commits; use sql = %q for this", e.Message, t.db.name)
	}
	return nil
}
