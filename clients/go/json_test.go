package insi

import (
	"encoding/json"
	"errors"
	"math"
	"reflect"
	"testing"
	"time"
)

func TestJSONRefusesDataThatWouldLoseItsContent(t *testing.T) {
	for _, data := range []any{errors.New("declined"), struct{ total int }{3}, "cut \xc3", math.NaN()} {
		if text, err := marshal(map[string]any{"nested": data}); !errors.Is(err, ErrBadRequest) {
			t.Errorf("%#v has become %s, %v", data, text, err)
		}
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
