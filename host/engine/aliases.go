// Package engine is kept only for compatibility. Package host/internal/sandbox/engine documents its names.
package engine

import (
	"io"

	"github.com/guesthand/guesthand/host/internal/sandbox/engine"
)

type (
	Options       = engine.Options
	Dialect       = engine.Dialect
	Instances     = engine.Instances
	Input         = engine.Input
	Result        = engine.Result
	RefusedError  = engine.RefusedError
	ModuleInfo    = engine.ModuleInfo
	StartInfo     = engine.StartInfo
	ImageInfo     = engine.ImageInfo
	Call          = engine.Call
	Observer      = engine.Observer
	Seat          = engine.Seat
	StandIn       = engine.StandIn
	Config        = engine.Config
	Engine        = engine.Engine
	Module        = engine.Module
	StartError    = engine.StartError
	ProfileSample = engine.ProfileSample
	ProfileFrame  = engine.ProfileFrame
	Progress      = engine.Progress
	HTTP          = engine.HTTP
	Send          = engine.Send
	OutsideCall   = engine.OutsideCall
	Answer        = engine.Answer
	Origin        = engine.Origin
	Wait          = engine.Wait
	Tick          = engine.Tick
	RefusedSend   = engine.RefusedSend
	Journal       = engine.Journal
	Step          = engine.Step
	RunStart      = engine.RunStart
	Sleep         = engine.Sleep
	StepCall      = engine.StepCall
	StepAnswer    = engine.StepAnswer
	Difference    = engine.Difference
	Record        = engine.Record
	Outbox        = engine.Outbox
	Sample        = engine.Sample
	WarmInfo      = engine.WarmInfo
	Home          = engine.Home
)

const (
	Native     = engine.Native
	Command    = engine.Command
	Extism     = engine.Extism
	Fresh      = engine.Fresh
	Reuse      = engine.Reuse
	Worker     = engine.Worker
	MaxRecord  = engine.MaxRecord
	MaxSamples = engine.MaxSamples
)

var (
	Slow           = engine.Slow
	ErrTaken       = engine.ErrTaken
	ErrJournalFull = engine.ErrJournalFull
	ErrBadSignal   = engine.ErrBadSignal
)

func Capabilities() map[string][]error { return engine.Capabilities() }

func Needs(imports []string, wasm, script []byte) []string {
	return engine.Needs(imports, wasm, script)
}

func New(o Options) (*Engine, error) { return engine.New(o) }

func ServeCompiler(in io.Reader, out io.Writer) error { return engine.ServeCompiler(in, out) }

func LimitsFor(wasm []byte, cfg Config, start *StartInfo) (lines []string) {
	return engine.LimitsFor(wasm, cfg, start)
}

func NewOrigin() *Origin { return engine.NewOrigin() }

func WithSamples(wasm []byte, all []Sample) ([]byte, error) { return engine.WithSamples(wasm, all) }
