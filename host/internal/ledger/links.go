package ledger

// Links leads from a run to other messages and to cohorts. The file stores it as JSON.
//
// Parent, ResentFrom, Cohort and Closes come from the message's headers, which a producer at the broker can forge.
type Links struct {
	Parent     *Link `json:"parent,omitempty"`      // the message whose run has sent this one
	ResentFrom *Link `json:"resent_from,omitempty"` // the message of which this one is a copy
	MergedInto *Link `json:"merged_into,omitempty"` // the message that runs in place of this one

	Cohort string `json:"cohort,omitempty"` // the id of the cohort of which the message is a member
	Closes string `json:"closes,omitempty"` // the id of the cohort of which it is the closing message

	// FollowUps are the first messages that a broker or a cohort has taken from the run, and Opened the ids of the first cohorts
	// that it has opened. More counts the further ones of both kinds.
	FollowUps []Link   `json:"follow_ups,omitempty"`
	Opened    []string `json:"opened,omitempty"`
	More      int      `json:"more,omitempty"`
}

// Link names a message. Queue and Job are "" if they are not known.
type Link struct {
	Queue string `json:"queue,omitempty"`
	Job   string `json:"job,omitempty"`
	ID    string `json:"id"`
	// Duplicate is true for a follow-up message whose key the broker knew already. ID then names the first message with that key,
	// if the broker has told it.
	Duplicate bool `json:"duplicate,omitempty"`
}

// size returns roughly how many bytes of memory the links take.
func (l *Links) size() (n int) {
	if l == nil {
		return 0
	}
	const each = 128
	for _, f := range l.FollowUps {
		n += each + len(f.ID)
	}
	return n + each*(2+len(l.Opened))
}
