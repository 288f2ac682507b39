package insi

import (
	"encoding/json"
	"encoding/json/jsontext"
	jsonv2 "encoding/json/v2"
	"errors"
	"math"
	"reflect"
	"sync"
	"testing"
	"time"
)

type charge struct {
	ID    string
	cents int
}

func TestJSONLeavesOutFieldsThatHaveNoContentOfTheProgram(t *testing.T) {
	locked := &struct {
		charge
		mu     sync.Mutex
		secret string `json:"-"`
	}{secret: "s"}
	locked.mu.Lock()
	omitted := struct {
		charge `json:"-"`
	}{charge{cents: 3}}
	for _, data := range []any{locked, omitted, struct{ *charge }{}} {
		if _, err := marshal(data); err != nil {
			t.Errorf("%#v: %v", data, err)
		}
	}
}

func TestJSONRefusesDataThatWouldLoseItsContent(t *testing.T) {
	for _, data := range []any{errors.New("declined"), struct{ total int }{3}, "cut \xc3", math.NaN(),
		charge{ID: "a", cents: 3}, struct{ *charge }{&charge{cents: 3}}} {
		if text, err := marshal(map[string]any{"nested": data}); !errors.Is(err, ErrBadRequest) {
			t.Errorf("%#v has become %s, %v", data, text, err)
		}
	}
}

type byPointer struct{ total int }

func (b *byPointer) MarshalJSON() ([]byte, error) { return json.Marshal(b.total) }

type byEncoder struct{ inner any }

func (b byEncoder) MarshalJSONTo(out *jsontext.Encoder) error {
	return jsonv2.MarshalEncode(out, b.inner)
}

type embedded struct{ Inner any }

type byValue struct{ Inner any }

func (byValue) MarshalJSON() ([]byte, error) { return []byte("1"), nil }

type ambiguous struct { // so it has no MarshalJSON
	byValue
	*byPointer
}

func TestJSONSkipsItsChecksOnlyWhereTheyChangeNothing(t *testing.T) {
	type grams float64
	leaves := []any{nil, 1, "a", 0.5, 1e20, grams(1e20), []float64{1e20}, []byte("a"), time.Time{}, struct{}{},
		errors.New("declined"), struct{ total int }{3}, byPointer{3}, &byPointer{3}, new(Tx), json.RawMessage("1")}
	wrappers := []func(any) any{
		func(v any) any { return v },
		func(v any) any { return &v },
		func(v any) any { return []any{1, v} },
		func(v any) any { return [1]any{v} },
		func(v any) any { return map[string]any{"a": 1, "b": v} },
		func(v any) any { return struct{ A, B any }{1, v} },
		func(v any) any { return struct{ embedded }{embedded{v}} },
		func(v any) any { return byEncoder{v} },
		func(v any) any { return ambiguous{byValue{v}, nil} },
	}
	for _, leaf := range leaves {
		for _, outer := range wrappers {
			for _, inner := range wrappers {
				data := outer(inner(leaf))
				got, err := marshal(data)
				if text, refusal := jsonv2.Marshal(data, checkedOptions); (err == nil) != (refusal == nil) ||
					err == nil && string(got) != string(text) {
					t.Errorf("%#v has become %s, %v instead of %s, %v", data, got, err, text, refusal)
				}
			}
		}
	}
	cycle := map[string]any{}
	cycle["a"], cycle["b"] = cycle, cycle
	if isPlain(reflect.ValueOf(cycle), maxPlainDepth) || !isPlain(reflect.ValueOf([]embedded{{time.Now()}}), maxPlainDepth) {
		t.Error("a cycle must get the checks, and usual data must not")
	}
}

func TestJSONKeepsNumbersAndUsualForms(t *testing.T) {
	type quoted struct {
		Mass float64 `json:",string"`
	}
	for _, one := range []struct {
		data, back any
		text       string
	}{
		{int64(1 << 53), json.Number("9007199254740992"), "9007199254740992"},
		{int64(math.MinInt64), json.Number("-9223372036854775808"), "-9223372036854775808"},
		{int64(1<<53 - 1), float64(1<<53 - 1), "9007199254740991"},
		{1e20, 1e20, "1e+20"},
		{quoted{1e16}, map[string]any{"Mass": "10000000000000000"}, `{"Mass":"10000000000000000"}`},
		{struct{}{}, map[string]any{}, "{}"},
		{time.Time{}, "0001-01-01T00:00:00Z", `"0001-01-01T00:00:00Z"`},
	} {
		var back any
		text, err := marshal([]any{one.data})
		if err = errors.Join(err, unmarshalData(text, &back)); err != nil ||
			string(text) != "["+one.text+"]" || !reflect.DeepEqual(back, []any{one.back}) {
			t.Errorf("%#v has become %s, and then %#v, %v", one.data, text, back, err)
		}
	}
}
