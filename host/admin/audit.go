package admin

import (
	"fmt"
	"log/slog"
	"net/http"
	"strings"

	"github.com/guesthand/guesthand/host/internal/fleet/api"
)

// audit handles a request that changes something, and logs it with the name of its token.
func (s *Server) audit(w http.ResponseWriter, r *http.Request, rt route) {
	answer := &audited{ResponseWriter: w, status: http.StatusOK}
	rt.handle(answer, r)
	level := slog.LevelInfo
	if rt.Roles == api.Public || rt.Roles == api.Send && len(answer.details) == 0 && !byPerson(r) {
		level = slog.LevelDebug // applications send thousands of messages a second
	}
	if !s.log.Enabled(r.Context(), level) {
		return
	}
	attributes := []any{"token", callerOf(r).Name, "method", r.Method, "path", fmt.Sprintf("%.1000s", auditPath(r)),
		"status", answer.status, "client", r.RemoteAddr}
	s.log.Log(r.Context(), level, "audit", append(attributes, answer.details...)...)
}

// byPerson reports whether a request comes from the dashboard, or with an operator's named token.
func byPerson(r *http.Request) bool {
	c := callerOf(r)
	named := c.Name != mainToken && c.Name != noToken && c.Name != viaSocket
	return r.Header.Get("Origin") != "" || (named && c.Has(api.Operate))
}

// auditPath leaves out the name of a signal, which can contain a handler's secret.
func auditPath(r *http.Request) string {
	if name := r.PathValue("name"); name != "" {
		return strings.TrimSuffix(r.URL.Path, name)
	}
	return r.URL.RequestURI()
}

// audited collects what the log line says about an answer.
type audited struct {
	http.ResponseWriter
	status  int
	details []any
}

func (w *audited) WriteHeader(status int) {
	w.status = status
	w.ResponseWriter.WriteHeader(status)
}

// Unwrap is for http.ResponseController.
func (w *audited) Unwrap() http.ResponseWriter { return w.ResponseWriter }

// auditDetails adds keys and values to the log line of a change whose path does not say what was changed.
func auditDetails(w http.ResponseWriter, details ...any) {
	if answer, ok := w.(*audited); ok {
		answer.details = details
	}
}
