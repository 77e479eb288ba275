package ledger

// Links leads from a run to other messages. The file stores it as JSON.
type Links struct {
	Parent    *Link  `json:"parent,omitempty"` // the message whose run has sent this one
	Cohort    string `json:"cohort,omitempty"` // the id of the cohort that the message belongs to
	FollowUps []Link `json:"follow_ups,omitempty"`
}

// Link names a message.
type Link struct {
	Queue string `json:"queue,omitempty"`
	Job   string `json:"job,omitempty"`
	ID    string `json:"id"`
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
	return n + each
}
