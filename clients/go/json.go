package insi

// A program's data as JSON: events, signals, the results of steps, and jobs. All three libraries
// read the same texts.

import (
	"encoding"
	"encoding/json"
	"encoding/json/jsontext"
	jsonv2 "encoding/json/v2"
	"errors"
	"fmt"
	"math"
	"reflect"
	"strconv"
	"strings"
)

// maxSafeInteger is the largest float64 that stands for only one integer.
const maxSafeInteger = 1<<53 - 1

// The options keep the forms of encoding/json, in which steps' results are stored and programs
// decode events. The escapes for HTML are left out, because they count for the size limits.
var (
	marshalOptions = jsonv2.JoinOptions(json.DefaultOptionsV1(),
		jsontext.EscapeForHTML(false), jsontext.AllowInvalidUTF8(false),
		jsonv2.WithMarshalers(jsonv2.JoinMarshalers(
			jsonv2.MarshalToFunc(writeLargeFloat), jsonv2.MarshalToFunc(refuseOpaque))))
	dataOptions = jsonv2.JoinOptions(json.DefaultOptionsV1(),
		jsonv2.WithUnmarshalers(jsonv2.UnmarshalFromFunc(readLargeInteger)))
)

// marshal is like [json.Marshal], but returns ErrBadRequest for data that would lose its content.
func marshal(value any) ([]byte, error) {
	data, err := jsonv2.Marshal(value, marshalOptions)
	if err != nil {
		return nil, fmt.Errorf("%w: %w", ErrBadRequest, err)
	}
	return data, nil
}

// unmarshalData is like [json.Unmarshal], but an any gets a [json.Number] for an integer that a
// float64 would round.
func unmarshalData(data []byte, value any) error { return jsonv2.Unmarshal(data, value, dataOptions) }

// writeLargeFloat writes an exponent, because readers take mere digits for an exact integer.
func writeLargeFloat(out *jsontext.Encoder, number float64) error {
	isQuoted, _ := jsonv2.GetOption(out.Options(), jsonv2.StringifyNumbers)
	if size := math.Abs(number); size > maxSafeInteger && size < 1e21 && !isQuoted {
		return out.WriteValue(strconv.AppendFloat(nil, number, 'e', -1, 64))
	}
	return errors.ErrUnsupported // json continues in its usual way
}

// refuseOpaque refuses a struct that would become {}, such as most errors. It gets a pointer.
func refuseOpaque(out *jsontext.Encoder, pointer any) error {
	switch pointer.(type) {
	case *Tx: // a step may return the end of its chain of calls
		return out.WriteToken(jsontext.Null)
	case json.Marshaler, jsonv2.MarshalerTo, encoding.TextMarshaler, encoding.TextAppender:
		return errors.ErrUnsupported
	}
	kind := reflect.TypeOf(pointer).Elem()
	if kind.Kind() != reflect.Struct || kind.Size() == 0 {
		return errors.ErrUnsupported
	}
	for i := range kind.NumField() {
		if field := kind.Field(i); field.IsExported() || field.Anonymous {
			return errors.ErrUnsupported
		}
	}
	return errors.New("it has only unexported fields, which JSON leaves out")
}

func readLargeInteger(in *jsontext.Decoder, out *any) error {
	if in.PeekKind() != '0' || reflect.ValueOf(*out).Kind() == reflect.Pointer {
		return errors.ErrUnsupported
	}
	value, err := in.ReadValue()
	if err != nil {
		return err
	}
	text := string(value)
	number, err := strconv.ParseFloat(text, 64)
	if math.Abs(number) > maxSafeInteger && !strings.ContainsAny(text, ".eE") {
		*out = json.Number(text)
		return nil
	}
	*out = number
	return err
}
