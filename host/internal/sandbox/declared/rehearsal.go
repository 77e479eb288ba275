package declared

// Rehearsal recognizes the start of a Python module that 0.7.0 has built. Such a start calls the handler's own objects with
// made-up values, if they belong to a package that speaks HTTP. The module says nothing of that, but its imports show it: each
// library for HTTP imports http.client, and the rehearsal is imported last.
type Rehearsal struct {
	hasHTTP bool
	// HasBegun is true from that import on. The rehearsal then reads start.withheld for each expression that it tries.
	HasBegun bool
}

// See is called with the name of each section that a start reads.
func (r *Rehearsal) See(section []byte) {
	switch string(section) {
	case "py.http.client":
		r.hasHTTP = true
	case "py._rehearsal_calls":
		r.HasBegun = r.hasHTTP
	}
}
