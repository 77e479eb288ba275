package capability

// A rehearsal replays one of the author's samples, so that the image has what a first message would set up.

// Rehearser is a Session whose calls may rightly differ between a first message and a later one.
type Rehearser interface {
	// Rehearse says what a call means. It may change the Answer, which has no Body if the sample lacks the call.
	Rehearse(x *Exchange) Role
	// Leaves names what the guest has left that no image can keep, or returns "".
	Leaves() string
}

// Role is what a call means when two runs are compared.
type Role struct {
	Target string // without what a library merely counts
	// Context is what decides the call's effect beside its own content, such as a session's settings. It is never shown.
	Context string
	// Opens and Closes mark calls that enclose others. A pair with nothing in it does not count.
	Opens, Closes bool
	// Aside marks a question that a library asks for its own sake. It does not count.
	Aside bool
	// Answered is true if the call needs no answer from the sample.
	Answered bool
	// Premise may be nil. It must hold if messages no longer ask this question.
	Premise Premise
}

// Premise asks the handler's real resource whether a sample's answer is true there. It is called before a run, and leaves
// the seat as it was.
type Premise func(Seat) error

// Cloner is a value of Run.Kept that can be part of an image. Each message gets a clone.
type Cloner interface{ Clone() any }
