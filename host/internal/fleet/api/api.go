// Package api is what a feature needs for its routes: their description, the caller's rights, and the formats that routes share.
// Package admin serves the routes.
package api

import (
	"context"
	"net"

	"github.com/guesthand/guesthand/host/internal/ledger"
)

// Route is an operation of the API. A caller needs one of its roles.
type Route struct {
	Pattern string // as in http.ServeMux, with the method
	Roles   Role
	Reach   Reach
	// Handle returns the answer, which the server writes as JSON.
	Handle func(*Request) (any, error)
	Operation
}

// Reach says what a route does with a token that is limited to queues or jobs.
type Reach int

const (
	WholeHost Reach = iota + 1 // refuses it
	InQueue                    // needs the whole {queue} of the path
	ByJob                      // the handler checks or filters each job
	NoData                     // the answer is about no queue
)

// Operation describes a route for the OpenAPI document.
type Operation struct {
	ID, Summary string
	// Parameters has the names of the query's parts and of headers, with spaces between them and "!" after a required one.
	// Own describes the parameters that package admin does not know.
	Parameters string
	Own        map[string]Parameter
	// Body and Answer are a value of the type in JSON, or a Media. Body is nil if there is none.
	Body, Answer any
	Schema       string // gives the type of Answer a name in the document, if several operations share it
	Status       int    // of a success; 0: 200
}

// Parameter is a part of the query, or a header.
type Parameter struct{ In, Kind, Description string }

// Query returns a Parameter in the query. kind is a type of JSON Schema.
func Query(kind, description string) Parameter { return Parameter{"query", kind, description} }

// Media is the type of a body that is not JSON.
type Media string

// File is an answer that the server writes as it is.
type File struct {
	Type    Media
	Content []byte
}

// FileForm is a body of the type multipart/form-data. It lists the names of its files in their order. Only the last is required.
type FileForm []string

// LinkFilter is for a feature that has fields in the links of runs. For one request of a limited caller, it returns a function that
// copies to own those fields that the caller may see.
type LinkFilter func(ctx context.Context, host any, c Caller) func(all, own *ledger.Links)

// WebhookListener marks a listener on which the server offers only the webhooks.
type WebhookListener struct{ net.Listener }
