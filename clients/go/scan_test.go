package insi

import (
	"encoding/json"
	"math/rand/v2"
	"reflect"
	"slices"
	"testing"
)

var usualResponses = map[string]any{
	`{"index":41}`: written{},
	`{"key":"q","new_length":2,"job":"7-41"}`:                       written{},
	`{"key":"n","new_value":-3,"text":"3"}`:                         item{},
	`{"data":"é\n","index":7,"ttl":1.5}`:                            item{},
	`{"key":"q","value":"old","id":"1-2-3","attempt":1,"lease":30}`: popped{},
	`{"key":"q","items":[{"value":"{\"a\":[1]}","index":9,"id":"1-2-3","job":"1-2","attempt":1,"lease":30},
	 {"value":"AA==","encoding":"base64","headers":{"a":"}"},"priority":-2,"order_key":"k","batch":"b",
	  "suspect":true,"later":[null,{"a":1e3}],"lease":0.25}]} `: popped{},
	`{"results":[{"status":200,"body":{"index":41},"replayed":true},{"status":204},
	 {"status":429,"body":{"error_type":"RATE_LIMITED","message":"\"}"},"retry_after":1}]}`: pipelineResponse{},
}

// compareWithJSON decodes data as each type that has a scan.
func compareWithJSON(t *testing.T, data []byte) {
	for _, sample := range []any{written{}, item{}, popped{}, pipelineResponse{}} {
		kind := reflect.TypeOf(sample)
		got, wanted := reflect.New(kind).Interface(), reflect.New(kind).Interface()
		err, wantedErr := unmarshal(data, got), json.Unmarshal(data, wanted)
		if (err == nil) != (wantedErr == nil) || err == nil && !reflect.DeepEqual(got, wanted) {
			t.Fatalf("%q as %v: got %+v and %v, want %+v and %v", data, kind, got, err, wanted, wantedErr)
		}
	}
}

func TestUsualResponsesAreScanned(t *testing.T) {
	for text, sample := range usualResponses {
		if !scan([]byte(text), reflect.New(reflect.TypeOf(sample)).Interface()) {
			t.Errorf("%s is left to encoding/json", text)
		}
	}
}

// Random bytes seldom make JSON, so this test inserts tokens.
func TestChangedResponsesDecodeAsWithEncodingJSON(t *testing.T) {
	tokens := []string{"", " ", ",", ":", "{", "}", "[", "]", `"`, `\`, `\"`, `\u0041`, `\ud800`, `\x`, "\xff", "\x01",
		"0", "-", "+", ".5", "e2", "99999999999999999999", "null", "true", "{}", "[]", `""`, "null,", `"index":null,`,
		`"value":null,`, `"data":null,`, `"Value":"x",`, `"ITEMS":[{"id":"x"}],`, `"items":[{"job":"x"},{},{}],`,
		`"items":null,`, `"lease":"1",`, `"lease":null,`, `"j\u006fb":"x",`, `"headers":{"b":"c"},`, `"results":[],`}
	for text := range usualResponses {
		random := rand.New(rand.NewPCG(1, uint64(len(text))))
		for range 150 {
			data := []byte(text)
			for range 1 + random.IntN(2) {
				at := random.IntN(len(data))
				data = slices.Replace(data, at, at+random.IntN(2), []byte(tokens[random.IntN(len(tokens))])...)
			}
			compareWithJSON(t, data)
		}
	}
}

func FuzzScan(f *testing.F) {
	for text := range usualResponses {
		f.Add([]byte(text))
	}
	f.Fuzz(compareWithJSON)
}
