package ask

import (
	"encoding/json"
	"time"

	"github.com/guesthand/guesthand/host/internal/ledger"
	"github.com/guesthand/guesthand/host/internal/store/problems"
)

// Question is what the hosts themselves ask each other. Its fields select the kind of question, and only one kind is asked at a time.
// A feature asks with a struct of its own; see feature.Answers.
type Question struct {
	Report  bool           `json:"report,omitempty"`
	Runs    *ledger.Filter `json:"runs,omitempty"`
	Waiting *ledger.Filter `json:"waiting,omitempty"`
	// OrAlias is that of Runs, whose own JSON lacks it.
	OrAlias bool `json:"or_alias,omitempty"`
	// Last asks for the last run of each message with these ids, without results that are larger than MaxResult.
	// If Queue or Job is set, only their runs count.
	Last      []string `json:"last,omitempty"`
	Queue     string   `json:"queue,omitempty"`
	Job       string   `json:"job,omitempty"`
	MaxResult int      `json:"max_result,omitempty"`
	// Problems asks for a report that also has the host's problems and batches.
	Problems  bool                  `json:"problems,omitempty"`
	History   *ledger.HistoryFilter `json:"history,omitempty"`
	Calls     *ledger.Filter        `json:"calls,omitempty"`
	Batches   bool                  `json:"batches,omitempty"`
	StopBatch string                `json:"stop_batch,omitempty"`
	// Replayed asks how replayed dead letters have ended. For the id of each host's log, it says how many entries the
	// asking host has already read.
	Replayed map[string]int `json:"replayed,omitzero"`
	// ReadLists asks the hosts to read all shared lists before they answer.
	ReadLists bool `json:"read_lists,omitempty"`
	// Origins tells the other hosts when causes of dead letters began, so that they record that in their ledgers.
	Origins []ledger.Origin `json:"origins,omitempty"`
	// Acknowledged tells the other hosts which problems an operator has acknowledged.
	Acknowledged []problems.Acknowledgement `json:"acknowledged,omitempty"`
	Now          time.Time                  `json:"now"` // the time of the asking host
	Text         json.RawMessage            `json:"-"`   // the question as it has arrived, for the features
}

// questionTime is how long a question may be on its way.
const questionTime = 5 * time.Second

// Here converts a time of the asking host to this host's clock, if this host's clock is behind. The result may be a
// little early.
func (q *Question) Here(t time.Time) time.Time {
	if behind := time.Until(q.Now); behind > 0 && !t.IsZero() {
		return t.Add(-behind - questionTime)
	}
	return t
}
