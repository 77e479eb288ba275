package ledger

import (
	"log/slog"
	"slices"
	"strings"

	"github.com/guesthand/guesthand/host/internal/base/logtext"
)

// This file has the meaning of Filter.Logged and Filter.Level, for rows in memory and in SQL.

// levelSigns returns texts of which a log must have one for the filter's Level, or nil if any log will do.
func (f Filter) levelSigns() []string {
	var lowest slog.Level
	if lowest.UnmarshalText([]byte(f.Level)) != nil || lowest <= slog.LevelDebug {
		return nil
	}
	return logtext.Signs(lowest)
}

// matchesLog reports whether a row counts as Logged.
func (f Filter) matchesLog(r *Row) bool {
	if f.Level == "" {
		return r.Log != ""
	}
	if r.Settlement == DeadLettered || r.Settlement == FellBack || slices.Contains(failures, r.Outcome) {
		return true
	}
	signs := f.levelSigns()
	return r.Log != "" && (signs == nil || slices.ContainsFunc(signs, func(sign string) bool { return strings.Contains(r.Log, sign) }))
}

// logged selects all rows that matchesLog can accept. A statement needs exactly this condition to use the index runs_logged.
var logged = "(log != '' OR " + failedOrDead + ")"

var failedOrDead = "settlement IN ('" + DeadLettered + "', '" + FellBack + "') OR outcome IN ('" + strings.Join(failures, "', '") + "')"

// logCondition is matchesLog in SQL.
func (f Filter) logCondition() string {
	if f.Level == "" {
		return logged + " AND log != ''"
	}
	signs := f.levelSigns()
	if signs == nil {
		return logged
	}
	return logged + " AND (instr(log, '" + strings.Join(signs, "') OR instr(log, '") + "') OR " + failedOrDead + ")"
}
