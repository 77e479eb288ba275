package sql

import (
	"fmt"
	"slices"
	"strings"

	"github.com/jackc/pgx/v5/pgproto3"

	"github.com/guesthand/guesthand/host/internal/sandbox/capability/sql/statement"
)

// prepared is a prepared statement, as the guest's Parse message defines it.
type prepared struct {
	*statement.Statement
	types            []uint32 // the OIDs of the parameters' types, if the guest has named them
	known            []uint32 // the OIDs of the parameters' types as the server has described them; nil before that
	describedColumns uint64   // a digest of the columns that were last described to the guest; 0 before the first description
}

// command is one request to the server: to run a statement, or to describe it. A command that a Bind has created also
// serves as the guest's portal.
type command struct {
	*prepared
	describe bool
	bind     pgproto3.Bind // the guest's Bind message, with the names of its statement and portal removed

	described bool // true if the guest gets the column description together with the rows

	copy copyIn
	flow *flow // nil unless the command's data may be streamed

	boundAs, portal string    // the name of the portal for the guest, and its name at the server
	maxRows         int       // the row limit; 0 means all rows
	continues       bool      // true if the server has already returned rows of this portal
	closes          []*portal // the portals that the server must close before the command runs

	// last is true if this is the last command before a Sync.
	last bool
	// refusal, if set, is the error that the command gets instead of being run.
	refusal *pgproto3.ErrorResponse

	result   *result // nil until the server or a tape has answered
	asked    bool    // true once the result was passed to the tape and to the client's state
	reported bool    // true once the capability call was made, even if a streamed result is still incomplete
	demoted  bool    // true if the result is an error from a server that has turned read-only
	sent     int     // how many bytes of result.rows the guest has received
}

// result is the server's response to a command.
type result struct {
	notices   []byte   // notices and changes of settings, as encoded protocol messages
	params    []uint32 // the OIDs of the parameters' types, if the command was a description
	fields    []pgproto3.FieldDescription
	table     bool   // true if the result has a row description, even one without fields
	rows      []byte // the rows as encoded protocol messages, or the messages of a COPY TO
	tag       string
	suspended bool // true if the row limit was reached, so the portal may have more rows
	err       *pgproto3.ErrorResponse
}

// SQLSTATE codes.
const (
	codeUnsupported   = "0A000"
	codeNoConnection  = "08003"
	codeActive        = "25001"
	codeNoTransaction = "25P01"
	codeFailed        = "25P02"
	codeNoStatement   = "26000"
	codeNoPortal      = "34000"
	codeSerialization = "40001"
	codeSyntax        = "42601"
	codeNoData        = "02000"
)

// failure returns an error of the host, in the form of an error from the server.
func failure(code, format string, args ...any) *pgproto3.ErrorResponse {
	text := "guesthand: " + strings.ReplaceAll(fmt.Sprintf(format, args...), "\x00", "")
	return &pgproto3.ErrorResponse{Severity: "ERROR", SeverityUnlocalized: "ERROR", Code: code, Message: text}
}

// commandOf returns the command that runs a statement without parameters.
func commandOf(text string) *command {
	return &command{prepared: &prepared{Statement: statement.Parse(text)}}
}

// controlsTransaction reports whether a command begins, ends or changes the transaction. Such a command is never
// pipelined with others.
func (cmd *command) controlsTransaction() bool {
	return !cmd.describe && slices.Contains([]statement.Kind{statement.Begin, statement.Commit, statement.Rollback,
		statement.SetTransaction, statement.SetCharacteristics, statement.RollbackTo}, cmd.Kind)
}

// unsupported returns the error for a statement that must not be sent to the server, or nil.
func unsupported(st *statement.Statement) *pgproto3.ErrorResponse {
	if st.Kind == statement.Garbled {
		return failure(codeSyntax, "syntax error in %s", st.Verb)
	}
	return nil
}

// Formats of values.
const (
	asText   = 0
	asBinary = 1
)

// formatOf returns the format of the nth value, given a message's format codes. A single code applies to all values.
func formatOf(codes []int16, n int) int16 {
	switch {
	case len(codes) == 1:
		return codes[0]
	case n < len(codes):
		return codes[n]
	}
	return asText
}

// typeOf returns the OID of the nth parameter's type, or 0 if the type is not known.
func (p *prepared) typeOf(n int) uint32 {
	for _, types := range [][]uint32{p.types, p.known} {
		if n < len(types) && types[n] != 0 {
			return types[n]
		}
	}
	return 0
}
