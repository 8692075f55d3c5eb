"""The running cluster: the problems of its pods, its drift, its traffic, and its maintenance."""
