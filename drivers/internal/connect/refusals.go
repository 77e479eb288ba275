package connect

import "log/slog"

// Refusals logs when a server that answers begins and ends to refuse a queue's receives, as with a full disk. The driver
// tries again by itself, so nothing else tells the host the reason. Only one goroutine at a time may use it.
type Refusals struct{ refusing bool }

// Note takes the result of a receive. passing is true if err is such a refusal.
func (r *Refusals) Note(log *slog.Logger, server string, err error, passing bool) {
	switch {
	case err == nil && r.refusing:
		r.refusing = false
		log.Info("receiving from " + server + " works again")
	case passing && !r.refusing:
		r.refusing = true
		log.Warn("could not receive from "+server+", trying again", slog.Any("error", err))
	}
}
