"""`ops rebuild`. Start with run.py: it observes the facts, plans the steps, and runs them."""
