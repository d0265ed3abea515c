"""What the producer and the worker of a queue have reported.

Both append lines to one file: `acknowledged JOB TIME`, `ran JOB` or `error TEXT`.
"""

import collections
import itertools


class Journal:
    def __init__(self, path):
        self.file = open(path, "a+")
        self.partial = ""
        self.acknowledged = {}
        self.runs = collections.Counter()
        self.errors = collections.Counter()

    def read(self):
        """Takes in the lines that are new, and returns itself."""
        *lines, self.partial = (self.partial + self.file.read()).split("\n")
        for line in lines:
            match line.split(" "):
                case ["acknowledged", job, time]:
                    self.acknowledged[int(job)] = float(time)
                case ["ran", job]:
                    self.runs[int(job)] += 1
                case _:
                    self.errors[line.removeprefix("error ")] += 1
        return self

    def missing(self):
        """The acknowledged jobs that have not run."""
        return sorted(self.acknowledged.keys() - self.runs.keys())

    def repeated(self):
        """How many jobs have run more than once."""
        return sum(count > 1 for count in self.runs.values())

    def pause_s(self, jobs):
        """The longest time between the acknowledgements of two of these jobs."""
        times = [self.acknowledged[job] for job in jobs]
        return max(later - earlier for earlier, later in itertools.pairwise(times))

    def close(self):
        self.file.close()
