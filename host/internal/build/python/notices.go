package python

import (
	"log/slog"
	"slices"

	"github.com/guesthand/guesthand/host/internal/build/report"
)

// notices collects what a build must tell the author. It is not safe for concurrent use.
type notices struct {
	log *slog.Logger
	// isApplication reports whether the build will print the report of an application, as far as that is known by now.
	isApplication func() bool

	report report.Report
	warned []string
}

func (n *notices) warn(text string) { n.log.Warn(text) }

func (n *notices) warnOnce(text string) {
	if !slices.Contains(n.warned, text) {
		n.warned = append(n.warned, text)
		n.warn(text)
	}
}

// obstacle notes a problem that the project's files show. An application gets it in its report, and a plain script as a warning.
func (n *notices) obstacle(what, remedy string) {
	if n.isApplication() {
		n.report.AddObstacle(report.Obstacle{What: what, Remedy: remedy})
	} else {
		n.warnOnce(what + "; " + remedy)
	}
}
