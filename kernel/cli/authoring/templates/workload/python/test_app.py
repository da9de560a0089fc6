import unittest

from app import respond


class RespondTest(unittest.TestCase):
    def test_only_the_root_is_found(self):
        self.assertEqual(respond("/")[0], 200)
        self.assertEqual(respond("/other"), (404, "/other was not found\n"))
