"""The interface thrasher: random steps of several users through all interfaces, compared with a local file system.

See docs/robustness/interface-thrasher.md.
"""
