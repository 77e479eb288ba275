package engine

import "github.com/guesthand/guesthand/host/logkey"

// oldRehearsal recognizes the start of a Python module that 0.7.0 has built. Such a start calls the handler's own objects with
// made-up values, if they belong to a package that speaks HTTP. The module says nothing of that, but its imports show it: each
// library for HTTP imports http.client, the rehearsal is imported last, and it reads start.withheld for each expression.
type oldRehearsal struct {
	hasHTTP, hasBegun bool
}

// see is called with each section that a start reads.
func (o *oldRehearsal) see(section []byte) {
	switch string(section) {
	case "py.http.client":
		o.hasHTTP = true
	case "py._rehearsal_calls":
		o.hasBegun = o.hasHTTP
	}
}

// noteRehearsal lets check and status advise a new build.
func (m *Module) noteRehearsal() {
	if err := m.report.program.NoteRehearsal(); err != nil {
		m.report.warnOnce("the module's start calls its packages with made-up values; build it again", logkey.Error, err)
	}
}
