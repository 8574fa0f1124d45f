package lab

var renewalRows = []Row{}
