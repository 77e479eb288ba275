package web

import (
	"github.com/guesthand/guesthand/host/internal/sandbox/capability"
	"github.com/guesthand/guesthand/host/internal/sandbox/egress"
)

// leads are the servers to which other servers have redirected a run. A library follows by itself, and its request
// looks like the handler's own. It must not get the host's secrets, because a stranger may have chosen its URL.
// Libraries rewrite paths, so only the server counts. The zero Target stands for all, if a Location was unclear.
type leads map[egress.Target]bool

func (s *session) noteLeads(x *capability.Exchange) {
	if x.Answer == nil || x.Answer.Status/100 != 3 {
		return
	}
	locations := x.Answer.Header["Location"]
	if len(locations) == 0 {
		return
	}
	var to egress.Target
	if len(locations) == 1 {
		to = egress.ServerOf(x.Target, locations[0])
	}
	if to == egress.ServerOf(x.Target, "") {
		return
	}
	if s.leads == nil {
		s.leads = leads{}
	}
	s.leads[to] = true
}

func (l leads) has(url string) bool {
	return len(l) > 0 && (l[egress.Target{}] || l[egress.ServerOf(url, "")])
}
