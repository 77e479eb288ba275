package feature_test

import (
	"context"
	"encoding/json"
	"errors"
	"os"
	"testing"

	"github.com/guesthand/guesthand/host/internal/base/checktest"
	"github.com/guesthand/guesthand/host/internal/base/loopbacktest"
	"github.com/guesthand/guesthand/host/internal/fleet/feature"
	"github.com/guesthand/guesthand/host/internal/fleet/peers/ask"
)

func TestMain(m *testing.M) { os.Exit(loopbacktest.Confine(m).Run()) }

func TestFeaturesCloseInReverseOrder(t *testing.T) {
	var closed []int
	var list feature.List
	errFull := errors.New("the disk is full")
	for i := range 4 {
		list = append(list, feature.Feature{Open: func(_ context.Context, s *feature.Site) (feature.Part, error) {
			checktest.Equal(t, "whether it finds an earlier feature", feature.Of[int](s.Parts) != nil, i > 0)
			if i == 2 {
				return feature.Part{}, errFull
			}
			return feature.Part{Value: &i, Close: func(context.Context) error { closed = append(closed, i); return errFull }}, nil
		}})
	}
	var s feature.Site
	checktest.Equal(t, "Open()", list.Open(t.Context(), &s), errFull)
	checktest.Equal(t, "whether Close() reports the errors", errors.Is(s.Parts.Close(t.Context()), errFull), true)
	checktest.Equal(t, "the closed features", closed, []int{1, 0})
}

func TestAnEntryHasTheFieldsOfAllParts(t *testing.T) {
	type own struct{ Worker string }
	type format struct{ Format int }
	text := checktest.Must(json.Marshal(feature.Parts{{}, {Entry: format{2}}}.Entry(own{"a"})))(t)
	checktest.Equal(t, "the entry", string(text), `{"Format":2,"Worker":"a"}`)
}

func TestEachFeatureAnswersItsOwnQuestions(t *testing.T) {
	type double struct{ Double int }
	type echo struct{ Echo string }
	parts := feature.Parts{{}, {Answer: feature.Answers(func(_ context.Context, q double) (any, error) {
		if q.Double == 0 {
			return nil, nil
		}
		return 2 * q.Double, nil
	})}, {Answer: feature.Answers(func(_ context.Context, q echo) (any, error) {
		if q.Echo == "" {
			return nil, nil
		}
		return q.Echo, nil
	})}}
	for text, want := range map[string]any{`{"Double":2}`: 4, `{"Echo":"hello","now":"2026-01-01T00:00:00Z"}`: "hello", `{"Other":1}`: nil} {
		checktest.Equal(t, "the answer to "+text, checktest.Must(parts.Answer(t.Context(), &ask.Question{Text: []byte(text)}))(t), want)
	}
	if _, err := parts.Answer(t.Context(), &ask.Question{Text: []byte(`{"Double":"two"}`)}); err == nil {
		t.Error("a question with a wrong type has got no error")
	}
}
