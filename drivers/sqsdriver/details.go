package sqsdriver

import (
	"encoding/json"

	"github.com/aws/aws-sdk-go-v2/aws"

	"github.com/guesthand/guesthand/abi"
)

// headerDetails has what a producer has set and other headers cannot say, as JSON. The SDKs need it for Lambda's event.
// It is never stored.
const headerDetails = "Sqs-Details"

type details struct {
	Types  map[string]string `json:"types,omitempty"`  // of the attributes that are not a String
	Arrays map[string]string `json:"arrays,omitempty"` // their text, since handlers read only a header's first value
	System map[string]string `json:"system,omitempty"`
}

// details returns the value of headerDetails, or "" if there are none.
func (e *envelope) details() string {
	var d details
	_, ours := e.attrs[abi.HeaderID] // then the driver has chosen the arrays and the deduplication id
	for name, v := range e.attrs {
		switch kind := aws.ToString(v.DataType); {
		case kind == arrayType && !ours:
			note(&d.Types, name, kind)
			note(&d.Arrays, name, aws.ToString(v.StringValue))
		case kind != arrayType && kind != "String":
			note(&d.Types, name, kind)
		}
	}
	note(&d.System, "AWSTraceHeader", e.trace)
	if !ours {
		note(&d.System, "MessageDeduplicationId", e.system["MessageDeduplicationId"])
		note(&d.System, "SequenceNumber", e.system["SequenceNumber"])
	}
	if d.Types == nil && d.System == nil {
		return ""
	}
	text, _ := json.Marshal(d) // maps of strings cannot fail
	return string(text)
}

// note stores a value unless it is empty. Most messages have no details, and so need no map.
func note(m *map[string]string, name, value string) {
	if value == "" {
		return
	}
	if *m == nil {
		*m = map[string]string{}
	}
	(*m)[name] = value
}
