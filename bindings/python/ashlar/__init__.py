"""The Python client of Ashlar, a distributed file and object store. Installing it registers `ashlar://` with fsspec."""

from importlib.metadata import version

from ._feeds import EventIterator
from ._files import FileReader, FileWriter
from ._filesystem import AshlarFileSystem

__all__ = ["AshlarFileSystem", "EventIterator", "FileReader", "FileWriter"]
__version__ = version("ashlar-fs")
