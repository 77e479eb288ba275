package sql

import (
	"fmt"
	"strings"

	"github.com/jackc/pgx/v5/pgconn"

	"github.com/guesthand/guesthand/abi"
	"github.com/guesthand/guesthand/host/internal/sandbox/capability/sql/statement"
)

// refusal is an error which says that the host cannot do what a real server would do. A refusal ends the run and is not
// passed to the guest, because the guest could catch the error and then succeed without its writes.
type refusal struct {
	text  string
	retry bool
}

func (r *refusal) Error() string { return r.text }

// refuse returns a permanent refusal, for something that would be refused in every attempt.
func refuse(format string, args ...any) error { return &refusal{text: fmt.Sprintf(format, args...)} }

// refuseForNow returns a refusal that depends on timing, so the message is retried.
func refuseForNow(text string) error { return &refusal{text: text, retry: true} }

func (r *refusal) end(text string) abi.End {
	outcome := abi.Outcome{Kind: abi.Permanent, Code: abi.CodePermanent, Text: text}
	if r.retry {
		outcome.Kind = abi.Retry
		outcome.Code = abi.CodeRetry
	}
	return abi.End{Cause: abi.Returned, Outcome: outcome, Text: text}
}

// admitted returns the commands before the first one that check refuses. If check refuses the very first command,
// admitted returns the refusal.
func admitted(commands []*command, check func(*command) error) ([]*command, error) {
	for i, cmd := range commands {
		if cmd.describe {
			continue
		}
		switch err := check(cmd); {
		case err != nil && i == 0:
			return nil, err
		case err != nil:
			return commands[:i], nil
		}
	}
	return commands, nil
}

// checkAnyMode refuses the statements that work neither with nor without transaction = true.
func checkAnyMode(cmd *command) error {
	switch cmd.Kind {
	case statement.Listen:
		return refuse("LISTEN does not work, because a connection lasts for one message; send a message instead")
	case statement.TwoPhase:
		return refuse("prepared transactions do not work; transaction = true commits writes and messages together")
	}
	return nil
}

// check refuses a statement that would behave differently inside the run's single transaction than on a connection of
// its own.
func (t *transaction) check(c *client, cmd *command) error {
	level := max(t.grant.isolation, statement.ReadCommitted)
	switch k := cmd.Kind; {
	case cmd.Name == unit:
		return refuse("the name %s is the host's; use another", unit)
	case k == statement.SetCharacteristics && (cmd.Isolation > level || cmd.ReadOnly),
		k == statement.Set && cmd.Verb == "SET" && strings.HasPrefix(cmd.Name, "default_transaction_"):
		return refuse("the defaults for transactions cannot change, because the run has only one; " +
			"set sql.isolation in config.toml, or name the modes in BEGIN")
	case cmd.Locks && t.visit.Durable:
		return errLockInStep
	case cmd.AsksSequence() && t.writer != nil && t.writer != c && c.hasActed:
		return refuseForNow("currval and lastval may have the value of another connection, because with transaction = true all share one " +
			"session; use RETURNING, or put both statements into a transaction")
	case t.overtaken(c, cmd):
		return refuseForNow("another connection of this run has written since this transaction has read, and with transaction = true " +
			"they are not isolated from each other; use one connection, or do one after the other")
	}
	for _, config := range cmd.Configs {
		if _, _, _, known := cmd.config(config); !known {
			return refuse("the host must repeat a set_config that outlasts its transaction, so it needs " +
				"constants or parameters, and no FROM, WHERE or CASE; pass true as the third one, or use SET")
		}
	}
	return checkAnyMode(cmd)
}

var errLockInStep = refuse("a session's advisory lock would end with the step of a durable run; use pg_advisory_xact_lock")

// SQLSTATE codes of errors that the run's transaction can cause.
const (
	codeCannotCommit = "2D000"
	codeDeadlock     = "40P01"
	codeNoLockMemory = "53200"
	codeNewEnumValue = "55P04"
)

// blame returns an error that ends the run if a statement has failed only because the guest's transactions are
// savepoints, and not real transactions.
func (t *transaction) blame(c *client, cmd *command) error {
	e := cmd.result.err
	if e == nil || cmd.refusal != nil {
		return nil
	}
	// DISCARD ALL may fail without ending the run: the guest's pool then just closes the connection.
	alone := !c.open() && cmd.Kind != statement.DiscardAll
	switch {
	case e.Code == codeSerialization, // a retry by the guest would get the same snapshot, and fail again
		t.carries && (e.Code == codeDeadlock || e.Code == codeNoLockMemory):
		// A retry by the guest would still hold the locks of its earlier transactions.
		return pgconn.ErrorResponseToPgError(e)
	case alone && (e.Code == codeActive || e.Code == codeCannotCommit), t.carries && e.Code == codeNewEnumValue:
		return refuse("%s, because with transaction = true only the host commits; use sql = %q for this", e.Message, t.db.name)
	}
	return nil
}
