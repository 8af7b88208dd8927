"""The widget that shows the ring as a circle.

Promises: it draws again only when its scene or its size has changed, and a few times a second while
hints are delivered. Never: moves while the display is frozen or a replay is paused.
"""

from __future__ import annotations

from collections.abc import Callable

from kvctl.console.text.ringpicture import RingStyle, flowing, ring_lines, scale_text
from kvctl.console.text.ringscene import RingScene
from kvctl.console.widgets.pane import Text

FRAME_MS = 250


class RingDrawing(Text):
    """The drawn ring."""

    def __init__(self, clock: Callable[[], int], id: str) -> None:
        """`clock` gives the time in milliseconds by which hints move."""
        super().__init__(id=id, classes="frame")
        self._clock = clock
        self._scene: RingScene | None = None
        self._style: RingStyle | None = None

    def on_mount(self) -> None:
        """Prepare the timer that moves hints."""
        self._frames = self.set_interval(FRAME_MS / 1000, self._next_frame, pause=True)

    def draw(self, scene: RingScene | None) -> None:
        """Show a scene; None while the ring is not known."""
        self._scene, self._style = scene, None
        if scene is None:
            self.show([(("the ring is not known yet", "dim"),)])
        else:
            self._frames.resume()
            self._paint(scene)

    def _next_frame(self) -> None:
        if self._scene is None or not (self.screen.is_current and self.display):
            self._frames.pause()
        else:
            self._paint(self._scene)

    def _paint(self, scene: RingScene) -> None:
        moving = flowing(scene)
        phase = self._clock() // FRAME_MS if moving else 0
        style = RingStyle(*self.size, colour=not self.app.no_color, phase=phase)
        if not moving:
            self._frames.pause()
        if style != self._style:
            self._style = style
            self.show(ring_lines(scene, style))
            self.border_subtitle = scale_text(scene, style)
