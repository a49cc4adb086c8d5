package catalogue

// GroupPin and the name of a group snapshot are the ID of the pins that keep its members.
const GroupPin = "group/"
