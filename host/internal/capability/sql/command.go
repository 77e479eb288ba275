package sql

import (
	"fmt"
	"slices"
	"strings"

	"github.com/jackc/pgx/v5/pgproto3"

	"github.com/guesthand/guesthand/host/internal/capability/sql/statement"
)

// prepared is a statement as a Parse message gives it.
type prepared struct {
	*statement.Statement
	types []uint32 // of its parameters, if the guest has named them
	known []uint32 // as the server has described them; nil before that
	told  uint64   // the digest of the columns that the guest was last told of; 0 before that
}

// work is one thing for the server to do: to run a statement, or to describe it.
type work struct {
	*prepared
	describe bool
	bind     pgproto3.Bind // without names

	described bool // the guest gets the columns with the rows

	copy copyIn
	flow *flow // nil unless it may stream

	boundAs, portal string    // the names of its portal for the guest and at the server
	most            int       // rows; 0: all
	continues       bool      // the server has given rows of the portal before
	closes          []*portal // before it runs

	// last is true if a Sync follows, and no other work before that.
	last bool
	// refusal is the error that the work gets in place of running.
	refusal *pgproto3.ErrorResponse

	result   *result // nil until the server or a tape has answered
	asked    bool    // the tape and the client know the result
	reported bool    // its call has been made, if perhaps without a result yet
	demoted  bool    // the result is an error of a server that has turned read-only
	sent     int     // bytes of result.rows that the guest has got
}

// result is what the server has answered to a work.
type result struct {
	aside     []byte   // notices and changes of settings, as messages
	params    []uint32 // of a description
	fields    []pgproto3.FieldDescription
	table     bool   // it has fields, if perhaps none
	rows      []byte // as messages; also those of COPY TO
	tag       string
	suspended bool // the portal may have more rows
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

// failure returns an error of the host in the form of the server's.
func failure(code, format string, args ...any) *pgproto3.ErrorResponse {
	text := "guesthand: " + strings.ReplaceAll(fmt.Sprintf(format, args...), "\x00", "")
	return &pgproto3.ErrorResponse{Severity: "ERROR", SeverityUnlocalized: "ERROR", Code: code, Message: text}
}

// workOf returns the work for a statement without parameters.
func workOf(text string) *work {
	return &work{prepared: &prepared{Statement: statement.Parse(text)}}
}

// alone reports whether a work goes to the server without others, because it changes the transaction.
func (w *work) alone() bool {
	return !w.describe && slices.Contains([]statement.Kind{statement.Begin, statement.Commit, statement.Rollback,
		statement.SetTransaction, statement.SetCharacteristics, statement.RollbackTo}, w.Kind)
}

// unsupported returns the error for a statement that the server must not get, or nil.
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

// formatOf returns the format of the nth value. One code holds for all.
func formatOf(codes []int16, n int) int16 {
	switch {
	case len(codes) == 1:
		return codes[0]
	case n < len(codes):
		return codes[n]
	}
	return asText
}

// typeOf returns the type of the nth parameter, or 0.
func (p *prepared) typeOf(n int) uint32 {
	for _, types := range [][]uint32{p.types, p.known} {
		if n < len(types) && types[n] != 0 {
			return types[n]
		}
	}
	return 0
}
