package sql

import (
	"encoding/json"
	"strings"

	"github.com/jackc/pgx/v5/pgproto3"
)

// shown formats a recorded result for people; see capability.Op.Shown. The first line has the server's tag or error,
// and each further line has a row.
func shown(body []byte) []byte {
	var n notedResult
	if json.Unmarshal(body, &n) != nil {
		return body
	}
	lines := []string{n.Tag}
	if m, err := messageOf(n.Error); err == nil {
		var e pgproto3.ErrorResponse
		if e.Decode(m[5:]) != nil {
			return body
		}
		lines = []string{"ERROR " + e.Code + ": " + e.Message, e.Detail, e.Hint}
	}
	rows := n.Rows
	for _, copied := range n.Copy {
		rows = append(rows, copied...)
	}
	for _, row := range rows {
		lines = append(lines, string(row))
	}
	return []byte(strings.TrimSpace(strings.ReplaceAll(strings.Join(lines, "\n"), "\n\n", "\n")))
}
