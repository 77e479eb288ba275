package sql

import "github.com/guesthand/guesthand/host/internal/sandbox/capability"

var _, _ capability.Keeper = (*session)(nil), (*worker)(nil)

// holdings is what the guest's connections keep from one message to the next.
type holdings struct {
	clients, bytes               uint64
	refusedClients, refusedBytes bool
}

// instanceHoldings returns the holdings of the session's instance. A worker instance has two sessions.
func (s *session) instanceHoldings() *holdings {
	if s.worker != nil {
		return &s.worker.own.holdings
	}
	return &s.holdings
}

func (s *session) measureHoldings() {
	s.holdings.clients = uint64(len(s.clients))
	s.holdings.bytes = 0
	for _, c := range s.clients {
		s.holdings.bytes += uint64(c.size())
	}
}

func (s *session) reportHoldings(all []capability.Holding) []capability.Holding {
	h := &s.holdings
	all = append(all,
		capability.Holding{Name: "connections to its database", Used: h.clients, Limit: maxClients, Refused: h.refusedClients},
		capability.Holding{Name: "bytes of prepared statements and unread rows (sql.answer)",
			Used: h.bytes, Limit: keptAnswers * uint64(s.grant.answer), Refused: h.refusedBytes})
	h.refusedClients = false
	h.refusedBytes = false
	return all
}

// AppendHoldings implements capability.Keeper.
func (s *session) AppendHoldings(all []capability.Holding) []capability.Holding {
	if s.clients == nil { // the run has used no connection, so it does not know the instance's connections
		return all
	}
	s.measureHoldings()
	return s.reportHoldings(all)
}

// AppendHoldings implements capability.Keeper. It reports what Settle has measured, because the commit of the previous
// message may still use the clients.
func (w *worker) AppendHoldings(all []capability.Holding) []capability.Holding {
	return w.own.reportHoldings(all)
}
