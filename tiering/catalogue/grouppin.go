package catalogue

// GroupPin and the name of a group snapshot are the ID of the pins that keep its members.
const GroupPin = "group/"

// RepairPin is the ID of the pins that stand in for those that were lost with a catalogue.
const RepairPin = "repair"
