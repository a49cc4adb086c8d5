package v1alpha1

import (
	"encoding/json"
	"errors"
	"slices"

	kjson "sigs.k8s.io/json"
)

// A Volume is always updated as a whole. So that an update does not drop the fields of a newer release,
// an object that has such fields remembers its JSON, and copies them back when it is encoded.

// plainObject is a VolumeObject without its JSON methods.
type plainObject VolumeObject

// UnmarshalJSON implements json.Unmarshaler. It sets Received if the object has unknown fields.
func (o *VolumeObject) UnmarshalJSON(text []byte) error {
	unknown, err := kjson.UnmarshalStrict(text, (*plainObject)(o), kjson.DisallowUnknownFields)
	if o.Received = ""; len(unknown) > 0 {
		o.Received = string(text)
	}
	return err
}

// MarshalJSON implements json.Marshaler. It adds the unknown fields of the received spec and status.
func (o *VolumeObject) MarshalJSON() ([]byte, error) {
	current, err := json.Marshal((*plainObject)(o))
	if o.Received == "" || err != nil {
		return current, err
	}
	var received plainObject
	if err := kjson.UnmarshalCaseSensitivePreserveInts([]byte(o.Received), &received); err != nil {
		return nil, err
	}
	known, err := json.Marshal(&received)
	var now, all, typed jsonObject
	if err = errors.Join(err, json.Unmarshal(current, &now), json.Unmarshal([]byte(o.Received), &all),
		json.Unmarshal(known, &typed)); err != nil {
		return nil, err
	}
	for _, part := range []string{"spec", "status"} {
		now[part] = withUnknown(now[part], all[part], typed[part])
	}
	return json.Marshal(now)
}

type jsonObject map[string]json.RawMessage

// withUnknown returns now, with the fields that received has and known lacks. A field is not restored
// if its parent has been removed from now.
func withUnknown(now, received, known json.RawMessage) json.RawMessage {
	var to, all, typed jsonObject
	if decodeEach([]json.RawMessage{now, received, known}, &to, &all, &typed) && to != nil {
		for name, value := range all {
			if to[name] == nil && typed[name] == nil {
				to[name] = value
			} else if to[name] != nil {
				to[name] = withUnknown(to[name], value, typed[name])
			}
		}
		now, _ = json.Marshal(to) // all values were decoded from JSON
		return now
	}
	var toItems, allItems, typedItems []json.RawMessage
	if decodeEach([]json.RawMessage{now, received, known}, &toItems, &allItems, &typedItems) && len(allItems) == len(typedItems) {
		for i, item := range toItems {
			id := identityOf(item)
			if j := slices.IndexFunc(typedItems, func(was json.RawMessage) bool { return identityOf(was) == id }); j >= 0 {
				toItems[i] = withUnknown(item, allItems[j], typedItems[j])
			}
		}
		now, _ = json.Marshal(toItems) // likewise
	}
	return now
}

// decodeEach reports whether each text is missing or has the type T.
func decodeEach[T any](texts []json.RawMessage, into ...*T) bool {
	for i, text := range texts {
		if text != nil && json.Unmarshal(text, into[i]) != nil {
			return false
		}
	}
	return true
}

// identityOf returns what distinguishes an item from the others in its list.
func identityOf(item json.RawMessage) string {
	var fields jsonObject
	_ = json.Unmarshal(item, &fields) // any other item is its own identity
	for _, key := range []string{"replica", "uid", "id", "type"} {
		if id := fields[key]; id != nil {
			return string(id)
		}
	}
	return string(item)
}
